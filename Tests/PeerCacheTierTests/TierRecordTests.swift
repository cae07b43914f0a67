import PeerCacheCore
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheTier
import PeerCacheTestTraits

@Suite(.parallel) struct TierRecordTests {
    private static let records = [
        TierRecord(Stamp(clock: ClockReading(rawValue: 0x0102_0304_0506_0708), origin: 0x090A_0B0C), .removal),
        TierRecord(Stamp(clock: .max, origin: .max), .value([], expiresAt: nil, typeFingerprint: 0, datasetHash: 0)),
        TierRecord(
            Stamp(clock: ClockReading(rawValue: 1), origin: 2),
            .value([1, 2, 3], expiresAt: WallTime(milliseconds: 1_700_000_000_000), typeFingerprint: 0xFFEE_DDCC, datasetHash: 0x0102)
        ),
        TierRecord(Stamp(clock: ClockReading(rawValue: 1), origin: 2), .watermark(datasetID: "a state", replicaActivity: 337)),
    ]

    @Test(arguments: records) func recordsRoundTrip(record: TierRecord) {
        #expect(TierRecord(record.bytes) == record)
    }

    /// The manual documents these offsets, and the Redis store's script depends on them.
    @Test func layoutMatchesTheDocumentedOffsets() {
        let stamp: [UInt8] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
        #expect(Self.records[0].bytes == [1] + stamp)
        #expect(TierEntry.version(of: Self.records[0].bytes) == "0102030405060708090a0b0c")
        let value = Self.records[2].bytes
        #expect(
            Array(value[13...]) == [0, 0, 0x01, 0x8B, 0xCF, 0xE5, 0x68, 0x00, 0, 0xFF, 0xEE, 0xDD, 0xCC, 0, 0, 0, 0, 0, 0, 1, 2, 1, 2, 3]
        )
        #expect(value.count == 3 + TierRecord.overhead)
    }

    /// Other programs and later versions may write to the same store.
    @Test func arbitraryBytesAreParsedSafely() {
        var random = SeededRandom(seed: 1)
        var read = 0
        for _ in 0..<20_000 {
            var bytes = (0..<Int.random(in: 0...60, using: &random)).map { _ in UInt8.random(in: .min ... .max, using: &random) }
            if !bytes.isEmpty {
                bytes[0] = UInt8.random(in: 0...2, using: &random)
            }
            if bytes.count > 21 {
                bytes[21] = UInt8.random(in: 0...2, using: &random)
            }
            guard let record = TierRecord(bytes) else { continue }
            read += 1
            #expect(bytes[0] == 1)
            if case .value(_, let end?, _, _) = record.content {
                #expect(end.milliseconds <= 1 << 48)
            }
        }
        #expect(read > 1000)
        #expect(TierRecord([]) == nil)
        #expect(TierRecord(Array("not ours at all, but text of some length".utf8)) == nil)
    }

    @Test func keyNamesDoNotCollide() {
        let names = [("a", "b:c"), ("a:b", "c"), ("a%3Ab", "c"), ("a", "b"), ("a", "b%3Ac")].map { TierKeyFormat(cluster: $0, cache: $1) }
        let entries = names.flatMap { name in [name.watermarkKey] + ["", "c", "c:", ":c"].map { name.entry(Array($0.utf8)) } }
        #expect(Set(entries).count == entries.count)
        #expect(names[3].entry(Array("k:1".utf8)) == Array("peercache:1:a:b:k:1".utf8))
    }
}
