import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheTestTraits

/// Pins key hashing and slot placement, on which old and new instances must agree during a deploy. If either changes,
/// `SettingsFingerprint.placementRule` must change too, so that the two versions reject each other.
@Suite(.parallel) struct KeyPlacementTests {
    @Test func keyHashesAreStable() throws {
        let root = try HashKey([UInt8](1...32), security: .insecure, cluster: "shop")
        #expect(root.fingerprint == 326369034602929138)
        let hash = "42".withKeyBytes { root.hashSecret(cache: "users").hash($0) }
        #expect(hash == 2771118013483545930)
        let types = CacheTypes(key: "Int", value: "User", codec: "json", isVersioned: false, local: [])
        #expect(types.fingerprint == 2208616249)
    }

    @Test func slotPlacementIsStable() throws {
        let members = (1...5 as ClosedRange<UInt64>).map { number in
            PlacementMember(id: PeerID(high: number, low: number), weight: Int(1 + number % 2), zone: number < 3 ? "a" : "b")
        }
        let placement = try Placement.build(members: members, digest: 1, ranks: 3)
        let replicas = (0..<Slot.count).compactMap(Slot.init(index:)).flatMap { placement.peerIndices(of: $0, copies: 3).map(UInt8.init) }
        #expect(replicas.withUnsafeBytes { publicHash($0) } == 5629353883286472810)
    }
}
