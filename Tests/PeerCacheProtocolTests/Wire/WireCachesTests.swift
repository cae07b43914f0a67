import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

/// Tests how announcements carry a cache's kind.
@Suite(.parallel) struct WireCachesTests {
    private enum Field {
        static let name = 1
        static let copies = 3
        static let ackedBy = 4
        static let bypassesTier = 93
        static let requiresTier = 96
        static let sharesTier = 97
        static let quorumCode = 99
    }

    private func read(_ bytes: [UInt8]) throws -> WireCache {
        try #require(try bytes.withUnsafeBytes { try WireCaches.read($0) }.first)
    }

    /// Reads an announcement without a preset, as a peer of 0.7.0 sends it.
    private func readWithoutPreset(name: String = "c", _ fields: KeyValuePairs<Int, UInt64>) throws -> WireCache {
        let cache = RawProto.bytes(Field.name, Array(name.utf8)) + fields.flatMap { RawProto.varint($0.key, $0.value) }
        return try read(RawProto.bytes(1, cache))
    }

    @Test func formatSurvivesTheRoundTripAndIsUnknownWithoutItsFields() throws {
        var cache = try readWithoutPreset([Field.copies: 2, Field.ackedBy: 1])
        #expect(cache.hostOptions.format == nil)
        #expect(cache.mayHaveValues)
        cache.hostOptions.format = ValueFormat(fieldsDigest: 7, ttl: .max)
        cache.mayHaveValues = false
        #expect(try read(WireCaches.bytes([cache])) == cache)
    }

    @Test func everyKindSurvivesTheRoundTrip() throws {
        let sizes = try #require(QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2))
        for kind in [CacheKind.reloadable, .cacheOnly, .bestEffort, .strict(sizes)] {
            let cache = WireCache(
                name: [67],
                type: 1,
                copies: 3,
                ackedBy: kind.ackedBy(copies: 3),
                nearFor: .zero,
                staleFor: .zero,
                isVersioned: false,
                isRelayed: false,
                hostOptions: HostOptions(kind: kind)
            )
            #expect(try read(WireCaches.bytes([cache])) == cache)
        }
    }

    @Test func cacheWithoutAPresetKeepsItsLastCopies() throws {
        #expect(try readWithoutPreset([Field.copies: 2, Field.ackedBy: 1]).hostOptions.kind == .bestEffort)
        #expect(try readWithoutPreset([Field.copies: 3, Field.ackedBy: 2]).hostOptions.kind == .cacheOnly)
        #expect(try readWithoutPreset([Field.copies: 2, Field.ackedBy: 1, Field.requiresTier: 1]).hostOptions.kind == .cacheOnly)
    }

    @Test func versionWithoutAPresetIsReloadableAndUsesTheTier() throws {
        let version = try readWithoutPreset(name: CacheName.version(1, of: "c"), [Field.bypassesTier: 1, Field.sharesTier: 1])
        #expect(version.hostOptions.kind == .reloadable)
        #expect(!version.hostOptions.bypassesTier)
    }

    @Test func quorumCodeSuppliesTheNumberOfCopies() throws {
        let sizes = try #require(QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2))
        let cache = try readWithoutPreset([Field.copies: 0, Field.quorumCode: UInt64(sizes.code)])
        #expect(cache.hostOptions.kind == .strict(sizes))
        #expect(cache.copies == 3)
    }
}
