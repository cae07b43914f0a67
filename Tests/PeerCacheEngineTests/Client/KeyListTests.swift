import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTesting
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests how `getMany` handles duplicate and ambiguous keys.
@Suite(.simulated) struct KeyListTests {
    /// A misbehaving key type that calls the body of `withKeyBytes` twice, with different bytes each time.
    private struct DoubleEncodedKey: CacheKey {
        let number: Int

        init(number: Int) {
            self.number = number
        }

        init?(keyBytes: UnsafeRawBufferPointer) {
            return nil
        }

        func withKeyBytes<Result>(_ body: (UnsafeRawBufferPointer) throws -> Result) rethrows -> Result {
            _ = try number.withKeyBytes(body)
            return try (number + 1000).withKeyBytes(body)
        }
    }

    /// The result is the same whether or not the list is given the number of keys in advance.
    @Test(arguments: Seeds.chosen(1...20)) func eachKeyIsListedOnce(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let secret = try #require(HashSecret((0..<192).map { UInt8($0) }))
        let keys = (0..<Int.random(in: 0...3000, using: &random)).map { _ in
            (0..<Int.random(in: 0...3, using: &random)).map { _ in UInt8.random(in: 0...20, using: &random) }
        }
        var list = KeyList(count: Bool.random(using: &random) ? keys.count : 0, secret)
        var distinct: [[UInt8]] = []
        var seen: Set<[UInt8]> = []
        for key in keys {
            _ = key.withUnsafeBytes { list.insert($0) }
            if seen.insert(key).inserted {
                distinct.append(key)
            }
        }
        #expect((0..<list.count).map { Array(list.bytes[list[$0]]) } == distinct, "PEERCACHE_SEED=\(seed)")
        #expect(list.hashes == distinct.map { $0.withUnsafeBytes(secret.hash) }, "PEERCACHE_SEED=\(seed)")
        let sent = list.bytes.withUnsafeBytes { bytes in WireKeys(bytes).map { $0.map { Array($0) } } }
        #expect(sent == nil && distinct.count > WireLimits.keysMax || sent == distinct, "PEERCACHE_SEED=\(seed)")
    }

    /// Swift considers the two strings equal, but their bytes differ, so they are different cache keys.
    @Test(arguments: [Duration.zero, .seconds(60)]) func getManyRejectsEqualKeysWithDifferentBytes(nearFor: Duration) async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache(
                "forms",
                key: String.self,
                value: [UInt8].self,
                options: .reloadable().with(copies: 1, nearFor: nearFor)
            )
            let keys = ["\u{e9}", "e\u{301}"]
            try await cache.set(keys[0], [1])
            for value in [nil, [2] as [UInt8]?] {
                if let value {
                    try await cache.set(keys[1], value)
                }
                for requested in [keys, keys.reversed()] {
                    try await expectError(.ambiguousKeys) { _ = try await cache.getMany(requested) }
                }
                #expect(try await cache.getMany([keys[0], keys[0]]) == [keys[0]: [1]])
                #expect(try await cache.getMany([keys[1], keys[1]])[keys[1]] == value)
            }
        }
    }

    @Test func keyWithTwoEncodingsNeverGetsAnotherKeysValue() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("two-faced", key: DoubleEncodedKey.self, value: [UInt8].self, options: .reloadable())
            let keys = (0..<50).map(DoubleEncodedKey.init)
            for key in keys {
                try await cache.set(key, [UInt8(key.number)])
            }
            let found = try await cache.getMany(keys)
            #expect(found.allSatisfy { $0.value == [UInt8($0.key.number)] })
            #expect(found.count == 50)
        }
    }
}
