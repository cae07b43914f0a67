import PeerCacheTransport
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct CertificateNamesTests {
    @Test func wildcardMatchesExactlyOneLabel() throws {
        let names = try CertificateNames(["cache.internal", "*.Peers.internal."])
        for name in ["cache.internal", "CACHE.internal.", "a.peers.internal", "B-2.PEERS.internal", "*.peers.internal"] {
            #expect(names.contains(name.utf8), "\(name)")
        }
        for name in [
            "a.cache.internal", "peers.internal", ".peers.internal", "a.b.peers.internal", "a.peers.internal.evil.org", "internal", "", ".",
            "a.peers.internal\0.evil.org", "cache.internal ", "cäche.internal", "*", "*.internal",
        ] {
            #expect(!names.contains(name.utf8), "\(name)")
        }
    }

    @Test(arguments: [
        "", "*", "*.", "a..b", "a.*.internal", "a*.internal", "**.internal", "a b", ".internal", String(repeating: "a", count: 254),
    ])
    func invalidNamesThrow(name: String) {
        #expect(throws: SecurityConfigurationError.self) { try CertificateNames([name]) }
    }

    @Test func emptyListThrows() {
        #expect(throws: SecurityConfigurationError.self) { try CertificateNames([]) }
    }
}
