import Foundation
import NIOCore
import PeerCache
import Testing
import PeerCacheTestTraits

private struct Article: Codable, Sendable, Hashable {
    var id: Int
    var title: String
    var revision: UInt64 = 1
}

private struct ArticleID: RawRepresentable, CacheKey {
    var rawValue: Int
}

private enum Language: String, CacheKey, CaseIterable {
    case english
    case french
}

/// A key type with a custom byte representation.
private struct Tile: CacheKey {
    var x: UInt8
    var y: UInt8

    init(x: UInt8, y: UInt8) {
        self.x = x
        self.y = y
    }

    func withKeyBytes<Result>(_ body: (UnsafeRawBufferPointer) throws -> Result) rethrows -> Result {
        try [x, y].withUnsafeBytes { try body($0) }
    }

    init?(keyBytes: UnsafeRawBufferPointer) {
        guard keyBytes.count == 2 else { return nil }
        self.init(x: keyBytes[0], y: keyBytes[1])
    }
}

extension CacheOptions {
    fileprivate static let session = CacheOptions(ttl: .seconds(1800), copies: 3, ackedBy: 2, nearFor: .zero)
}

private func readOrNil<Key: CacheKey, Value: Sendable>(_ key: Key, of cache: Cache<Key, Value>) async -> Value? {
    try? await cache.get(key)
}

/// Checks the released API for reading and writing caches.
@Suite(.realTime, .timeLimit(.minutes(3))) struct ReleasedCacheTests {
    @Test func readsAndWritesAreSharedBetweenPeers() async throws {
        try await withPeers(2) { peers in
            let caches = peers.map { $0.cache("names", key: Int.self, value: String.self) { $0 < 100 ? "name \($0)" : nil } }
            let local = caches[0]
            let remote = caches[1]
            #expect(local.name == "names")
            for cache in caches {
                #expect(try await cache.get(1) == "name 1")
            }
            #expect(try await local.get(100) == nil)
            #expect(local.peek(1) == "name 1")
            try await local.set(1, "changed")
            try await eventually("the remote near-cache entry is invalidated") { try await remote.get(1) == "changed" }
            try await remote.set(100, "new", ttl: .seconds(60))
            #expect(try await local.get(100) == "new")
            #expect(try await local.getMany([1, 2, 100, 101, 2]) == [1: "changed", 2: "name 2", 100: "new"])
            #expect(try await local.getMany(2..<5).count == 3)
            #expect(try await local.getMany(Set([3])) == [3: "name 3"])
            try await remote.remove(100)
            try await eventually("the key is removed") { try await local.get(100) == nil }
            try await local.removeAll()
            try await eventually("the values are reloaded") { try await remote.get(1) == "name 1" }

            // Methods must also be usable as function values and from generic code.
            let read: @Sendable (Int) async throws -> String? = local.get
            let write: (Int, String, Duration?) async throws -> Void = local.set
            let remove: (Int) async throws -> Void = local.remove
            try await write(7, "seven", nil)
            #expect(try await read(7) == "seven")
            try await remove(7)
            #expect(await readOrNil(7, of: local) == "name 7")
            #expect([7].compactMap(local.peek) == ["name 7"])
        }
    }

    @Test func allKeyAndValueTypesRoundTrip() async throws {
        try await withPeers(2) { peers in
            func check<Key: CacheKey, Value: Sendable & Equatable>(
                _ key: Key,
                _ value: Value,
                _ make: (CachePeer) -> Cache<Key, Value>
            ) async throws {
                let caches = peers.map(make)
                try await caches[0].set(key, value)
                #expect(try await caches[1].get(key) == value)
            }
            let article = Article(id: 1, title: "One")
            try await check(ArticleID(rawValue: 1), article) { $0.cache("articles", key: ArticleID.self, value: Article.self) }
            try await check("é", "text") { $0.cache("texts", key: String.self, value: String.self, options: .session) }
            try await check([0, 255], [1, 2, 3]) { $0.cache("bytes", key: [UInt8].self, value: [UInt8].self, options: .init(copies: 1)) }
            try await check(UUID(), ByteBuffer(string: "buffer")) { $0.cache("buffers", key: UUID.self, value: ByteBuffer.self) }
            try await check(UInt64.max, 1.5) { $0.cache("numbers", key: UInt64.self, value: Double.self, codec: .json, loader: nil) }
            try await check(Tile(x: 1, y: 2), ["a": 1]) { $0.cache("tiles", key: Tile.self, value: [String: Int].self) { _ in nil } }
            for language in Language.allCases {
                try await check(language, language.rawValue) { $0.cache("languages", key: Language.self, value: String.self, codec: .utf8) }
            }
            let pairs = ValueCodec<[Int32]>(name: "pairs of numbers") { numbers in
                var buffer = ByteBuffer()
                for number in numbers {
                    buffer.writeInteger(number)
                }
                return buffer
            } decode: { buffer in
                var buffer = buffer
                var numbers: [Int32] = []
                while let number = buffer.readInteger(as: Int32.self) {
                    numbers.append(number)
                }
                return numbers
            }
            try await check(1, [3, 4]) { $0.cache("pairs", key: Int.self, value: [Int32].self, codec: pairs) }
            #expect(pairs.name == "pairs of numbers")
            #expect(ValueCodec<[UInt8]>.bytes.name == "bytes")
            #expect(ValueCodec.buffer.name == "bytes")
            #expect(try pairs.decode(pairs.encode([5])) == [5])
        }
    }

    @Test func sourceVersionsRejectOlderWrites() async throws {
        try await withPeers(2) { peers in
            let caches = peers.map { peer in
                peer.cache(
                    "versioned",
                    key: Int.self,
                    value: Article.self,
                    codec: .json.versioned { $0.revision },
                    options: .init(nearFor: .zero)
                )
            }
            try await caches[0].set(1, Article(id: 1, title: "new", revision: 5))
            try await caches[1].set(1, Article(id: 1, title: "late", revision: 4))
            #expect(try await caches[1].get(1)?.title == "new")
            try await caches[1].remove(1, sourceVersion: 6)
            try await caches[0].set(1, Article(id: 1, title: "late", revision: 5))
            #expect(try await caches[0].get(1) == nil)
        }
    }

    @Test func strictCacheReadsSeeCompletedWrites() async throws {
        try await withPeers(3, configure: { $0.minimumPeers = 2 }) { peers in
            var options = CacheOptions()
            options.ttl = .seconds(600)
            options.copies = 3
            options.readFrom = 2
            options.ackedBy = 2
            options.nearFor = nil
            options.nearSampling = 0
            options.memoryMax = .megabytes(2)
            options.loadTimeout = .seconds(1)
            let caches = peers.map { $0.cache("stock", key: String.self, value: Int.self, options: options) }
            try await eventually("all peers are ready to vote") {
                peers.allSatisfy { $0.readiness.isReady && $0.snapshot().slotsSilent == 0 }
            }
            for number in 0..<10 {
                try await caches[number % 3].set("shoes", number)
                for cache in caches {
                    #expect(try await cache.get("shoes") == number)
                }
            }
            try await caches[0].remove("shoes")
            for cache in caches {
                #expect(try await cache.get("shoes") == nil)
            }
        }
    }

    /// A key's bytes determine its owner, so peers of different versions must encode keys identically.
    @Test func keyEncodingIsUnchanged() throws {
        func bytes(_ key: some CacheKey) -> [UInt8] {
            key.withKeyBytes { Array($0) }
        }
        #expect(bytes("é") == [0xC3, 0xA9])
        #expect(bytes([UInt8]([9, 0])) == [9, 0])
        #expect(bytes(258) == [0, 0, 0, 0, 0, 0, 1, 2])
        #expect(bytes(-1) == bytes(UInt64.max))
        #expect(bytes(try #require(UUID(uuidString: "00010203-0405-0607-0809-0A0B0C0D0E0F"))) == Array(0...15))
        #expect(bytes(ArticleID(rawValue: 258)) == bytes(258))
        #expect(bytes(Language.french) == Array("french".utf8))
        let decoded = bytes(Language.french).withUnsafeBytes { Language(keyBytes: $0) }
        #expect(decoded == .french)
        #expect([UInt8(1)].withUnsafeBytes { Int(keyBytes: $0) } == nil)
    }
}
