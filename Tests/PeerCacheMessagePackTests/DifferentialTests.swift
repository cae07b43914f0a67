import PeerCacheMessagePack
import PeerCacheMessagePackOracle
import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Values outlive a deploy, so the decoder must read them as earlier releases do.
@Suite(.parallel) struct DifferentialTests {
    @Test(arguments: Seeds.sweep(1...10)) func randomInputDecodesAsInTheReference(seed: UInt64) throws {
        print("random MessagePack: PEERCACHE_SEED=\(seed)")
        var generator = RandomMessagePack(seed: seed)
        for round in 0..<UInt64(200) {
            let valid = generator.next()
            _ = try MessagePack.decode(KeptDecoder.self, from: valid)
            for bytes in [valid, generator.corrupted(valid)] {
                try #require(MessagePackOracle.difference(decoding: bytes, seed: round) == nil, "\(bytes)")
            }
        }
    }

    @Test(arguments: 510...513) func nestingLimitMatchesTheReference(levels: Int) {
        for innermost: UInt8 in [0x01, 0x90, 0x80] {
            let bytes = [UInt8](repeating: 0x91, count: levels) + [innermost]
            let expected = try? MessagePackOracle.decode(KeptDecoder.self, from: bytes)
            let actual = try? MessagePack.decode(KeptDecoder.self, from: bytes)
            #expect((actual == nil) == (expected == nil))
        }
    }

    @Test(arguments: Seeds.sweep(1...3)) func mapsOfStringsDecodeAsInTheReference(seed: UInt64) {
        print("maps of strings: PEERCACHE_SEED=\(seed)")
        var random = SeededRandom(seed: seed)
        // "a", "b", "", two Unicode forms of "é", invalid UTF-8, a number, null and binary data.
        let items: [[UInt8]] = [
            [0xa1, 0x61], [0xa1, 0x62], [0xa0], [0xa2, 0xc3, 0xa9], [0xa3, 0x65, 0xcc, 0x81], [0xa1, 0xff], [7], [0xc0], [0xc4, 1, 0x61],
        ]
        for _ in 0..<1000 {
            let count = UInt8.random(in: 0...3, using: &random)
            // A large map is searched with a hash table.
            let padding: UInt8 = Bool.random(using: &random) ? 24 : 0
            var bytes: [UInt8] = [0xde, 0, count + padding]
            bytes += (0..<padding).flatMap { [0xa1, 0x41 + $0, 0xa0] as [UInt8] }
            bytes += (0..<2 * count).flatMap { _ in items[Int.random(in: items.indices, using: &random)] }
            let expected = try? MessagePackOracle.decode([String: String].self, from: bytes)
            let actual = try? MessagePack.decode([String: String].self, from: bytes)
            #expect(actual == expected, "\(bytes)")
        }
    }

    @Test func repeatedKeysThatADictionaryMergesDecodeAsInTheReference() throws {
        // {"1": 7, "01": 8, "1": 9}
        let bytes: [UInt8] = [0x83, 0xa1, 0x31, 7, 0xa2, 0x30, 0x31, 8, 0xa1, 0x31, 9]
        #expect(try MessagePack.decode([Int: Int].self, from: bytes) == MessagePackOracle.decode([Int: Int].self, from: bytes))
    }
}
