import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

private struct PrivateRow: Codable {
    var number = 0
}

/// Tests the type names from which fingerprints are computed. Other processes and the tier's records depend on them.
@Suite(.simulated) struct TypeNameTests {
    struct Page<Item: Codable & Sendable>: Codable {
        var item: Item
    }

    private func expectFingerprint(of type: (some Codable & Sendable).Type, isFrom name: String) throws {
        let peer = try CachePeer.alone()
        let types = peer.cache("rows", key: Int.self, value: type, options: .reloadable()).untyped.descriptor.types
        #expect(types.value == name)
        #expect(types.fingerprint == UInt32(truncatingIfNeeded: publicHash("Swift.Int\u{0}\(name)\u{0}json")))
    }

    @Test func ordinaryTypesKeepTheirReleasedFingerprints() throws {
        try expectFingerprint(of: [Int?].self, isFrom: "Swift.Array<Swift.Optional<Swift.Int>>")
        try expectFingerprint(of: Page<String>.self, isFrom: "PeerCacheTests.TypeNameTests.Page<Swift.String>")
    }

    @Test func fingerprintsOfPrivateAndLocalTypesContainNoAddress() throws {
        struct LocalRow: Codable, Hashable {}
        try expectFingerprint(of: PrivateRow.self, isFrom: "PeerCacheTests.PrivateRow")
        try expectFingerprint(of: LocalRow.self, isFrom: "PeerCacheTests.TypeNameTests.LocalRow")
        try expectFingerprint(
            of: [LocalRow: PrivateRow].self,
            isFrom: "Swift.Dictionary<PeerCacheTests.TypeNameTests.LocalRow, PeerCacheTests.PrivateRow>"
        )
    }

    @Test func schemaOfAPrivateTypeContainsNoAddress() {
        let expected = TypeFields(type: publicHash("PeerCacheTests.PrivateRow"), properties: publicHash("number"))
        #expect(ValueSchema.definitions(in: Page(item: PrivateRow())).contains(expected))
        #expect(TypeSchema.of(Page<PrivateRow>.self).definitions.contains(expected))
    }

    @Test func onePeerDistinguishesLocalTypesWithTheSameName() async throws {
        let peer = try CachePeer.alone()
        do {
            struct Row: Codable {}
            try await peer.cache("rows", key: Int.self, value: Row.self, options: .reloadable()).set(1, Row())
        }
        do {
            struct Row: Codable {}
            let rows = peer.cache("rows", key: Int.self, value: Row.self, options: .reloadable())
            let error = await #expect(throws: PeerCacheError.self) { try await rows.get(1) }
            #expect(error?.code == .incompatibleCache)
        }
    }
}
