import Foundation
import PeerCacheCore
import PeerCacheStoreFixtures
import PeerCacheTestTools
import Testing

@testable import PeerCacheStore
import PeerCacheTestTraits

/// A store estimates the hit ratios that it would have with half as much memory and with twice as much. These tests compare the estimates
/// with the hit ratios of real stores of those sizes.
///
/// To replay recorded traces as well, set `PEERCACHE_TRACES` to a folder of unpacked `NAME.bin` files. Their format is described in
/// `Benchmarks/Sources/peercache-bench/HitRatio/Trace.swift`.
@Suite(.parallel) struct MissRatioEstimateTests {
    struct Request {
        var key: UInt32
        var bytes: Int
    }

    /// Returns the measured hit ratio, and the store's estimates for half and double the memory.
    private static func replay(
        _ requests: [Request],
        limit: Int,
        _ policy: PolicyKind
    ) throws -> (
        hits: Double, half: Double, double: Double
    ) {
        let store = try ByteStore(limit: limit, policy: policy, shards: nil)
        let cache = try store.register("users")
        store.adoptAllSlots()
        let value = [UInt8](repeating: 1, count: requests.reduce(0) { max($0, $1.bytes) })
        var hits = 0
        var delta = MissRatioEstimate()
        for (number, request) in requests.enumerated() {
            let milliseconds = StoreFixture.milliseconds + UInt64(number / 64)
            let now = Tick(at: WallTime(milliseconds: milliseconds))
            if number.isMultiple(of: 10_000) {
                _ = store.missRatioEstimate(store.memory)
            }
            withUnsafeBytes(of: request.key) { key in
                let id = KeyID(hash: publicHash(key, seed: 3), cache: cache)
                if store.visit(id, key.bytes, now: now, { _, _ in }) {
                    hits += 1
                    return
                }
                let stamp = Stamp(clock: ClockReading(rawValue: milliseconds << 16 | UInt64(number & 0xFFFF)), origin: 1)
                value.withUnsafeBytes {
                    let value = UnsafeRawBufferPointer(rebasing: $0[..<request.bytes])
                    _ = store.apply(id, key.bytes, value: value.bytes, stamp: stamp, ttl: nil, kind: .fill, now: now)
                }
            }
        }
        delta = store.missRatioEstimate(store.memory)
        let count = Double(requests.count)
        let ratio = Double(hits) / count
        return (ratio, ratio - delta.lostByHalf / count, ratio + delta.gainedByDouble / count)
    }

    private func compare(_ requests: [Request], limit: Int, _ policy: PolicyKind, _ name: String) throws {
        let estimate = try Self.replay(requests, limit: limit, policy)
        let half = try Self.replay(requests, limit: limit / 2, policy).hits
        let double = try Self.replay(requests, limit: 2 * limit, policy).hits
        #expect(abs(estimate.half - half) <= 0.02, "\(name): hit ratio with half the memory is \(half), estimated \(estimate.half)")
        #expect(
            abs(estimate.double - double) <= 0.02,
            "\(name): hit ratio with double the memory is \(double), estimated \(estimate.double)"
        )
    }

    /// As in most applications, a few keys are hot and some are read only once. The store's limit is 12 MiB, because the estimates are less
    /// accurate below about 10 MiB. A store that small samples only a few hundred keys.
    @Test(arguments: PolicyKind.allCases) func estimatesAreWithinTwoPercentagePoints(policy: PolicyKind) throws {
        var random = SeededRandom(seed: 5)
        let requests = (0..<200_000).map { number -> Request in
            // The key is 120,000 raised to a uniformly random exponent. This makes the popularity of key n proportional to 1/n.
            let uniform = Double(random.next() >> 11) / Double(1 << 53)
            let key = number.isMultiple(of: 20) ? UInt32(1_000_000 + number) : UInt32(pow(120_000, uniform))
            return Request(key: key, bytes: 100 + Int(key % 7) * 150)
        }
        try compare(requests, limit: 12 << 20, policy, "\(policy)")
    }

    /// More memory would not prevent the misses that expiry causes.
    @Test func expiredValuesDoNotAffectEstimate() throws {
        let store = try ByteStore(limit: 4 << 20, shards: nil)
        let cache = try store.register("users")
        store.adoptAllSlots()
        let value = [UInt8](repeating: 1, count: 200)
        // Loop over twice as many keys as fit. Each value expires before its key is read again.
        var hits = 0
        for round in 0..<4 {
            for key in 0..<UInt32(16_000) {
                let milliseconds = StoreFixture.milliseconds + UInt64(round * 20_000)
                let now = Tick(at: WallTime(milliseconds: milliseconds))
                withUnsafeBytes(of: key) { key in
                    let id = KeyID(hash: publicHash(key, seed: 3), cache: cache)
                    if store.visit(id, key.bytes, now: now, { _, _ in }) {
                        hits += 1
                    }
                    _ = store.apply(
                        id,
                        Array(key),
                        value: value,
                        stamp: Stamp(clock: ClockReading(at: WallTime(milliseconds: milliseconds)), origin: 1),
                        ttl: .seconds(10),
                        kind: .fill,
                        now: now
                    )
                }
            }
        }
        #expect(hits == 0)
        #expect(store.missRatioEstimate(store.memory) == MissRatioEstimate())
    }

    /// A cache with a quota would not benefit from more memory.
    @Test func quotaEvictionsDoNotAffectEstimate() throws {
        let store = try ByteStore(limit: 8 << 20, shards: nil)
        let cache = try store.register("users")
        store.adoptAllSlots()
        try store.setQuota(cache, 1 << 20)
        let value = [UInt8](repeating: 1, count: 500)
        let now = Tick(at: WallTime(milliseconds: StoreFixture.milliseconds))
        for number in 0..<UInt32(100_000) {
            withUnsafeBytes(of: number % 20_000) { key in
                let id = KeyID(hash: publicHash(key, seed: 3), cache: cache)
                if store.visit(id, key.bytes, now: now, { _, _ in }) {
                    return
                }
                let stamp = Stamp(clock: ClockReading(rawValue: (StoreFixture.milliseconds + UInt64(number)) << 16), origin: 1)
                _ = store.apply(id, Array(key), value: value, stamp: stamp, ttl: nil, kind: .fill, now: now)
            }
        }
        #expect(store.missRatioEstimate(store.memory) == MissRatioEstimate())
    }

    /// The store gets three quarters of the peer's memory, so the peer's memory is 4/3 of the store's limit.
    @Test(arguments: [1, 4, 64, 1024]) func sampleTakesAtMostHalfAPercentOfMemory(megabytes: Int) throws {
        #expect(MissRatioEstimator.charge(limit: megabytes << 20) <= (megabytes << 20) * 4 / 3 / 200)
    }

    static let traces: [String] = {
        guard let folder = ProcessInfo.processInfo.environment["PEERCACHE_TRACES"] else { return [] }
        return ((try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []).filter { $0.hasSuffix(".bin") }.sorted().map {
            "\(folder)/\($0)"
        }
    }()

    /// The stores in this test hold thousands of entries, like those of real peers.
    @Test(.enabled(if: !traces.isEmpty, "PEERCACHE_TRACES names no folder with traces"), arguments: traces) func estimatesMatchTraces(
        path: String
    ) throws {
        let data = try Data(contentsOf: URL(fileURLWithPath: path))
        let requests = data.withUnsafeBytes { bytes in
            stride(from: 8, to: bytes.count, by: 8).prefix(1_000_000).map { offset in
                let size = Int(bytes.loadUnaligned(fromByteOffset: offset + 4, as: UInt32.self))
                return Request(key: bytes.loadUnaligned(fromByteOffset: offset, as: UInt32.self), bytes: size == 1 ? 1000 : size)
            }
        }
        for megabytes in [16, 64] {
            try compare(requests, limit: megabytes << 20, .tinyLFU, "\(path), \(megabytes) MiB")
        }
    }
}
