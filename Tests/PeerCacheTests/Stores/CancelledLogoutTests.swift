import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// A web server cancels a request if its client disconnects, as it does if the user closes the browser right after logging out.
@Suite(.simulated, .timeLimit(.minutes(1))) struct CancelledLogoutTests {
    enum Logout: CaseIterable {
        case remove
        case everywhere
        case saveWithoutUser
        case logInAsAnotherUser
        case expire
    }

    private static let guest = "guest"

    private func logOut(_ logout: Logout, id: String, session: LoadedSession<String>, in store: SessionStore) async throws {
        switch logout {
        case .remove:
            try await store.remove(id)
        case .everywhere:
            try await store.logOutEverywhere(user: session.value)
        case .saveWithoutUser:
            _ = try await store.save(Self.guest, over: session) { $0 == Self.guest ? nil : $0 }
        case .logInAsAnotherUser:
            _ = try await store.logIn("another", user: "another", replacing: id)
        case .expire:
            try await store.extend(id, ttl: .zero)
        }
    }

    @Test(arguments: Logout.allCases, [1, 3]) func logoutOfACancelledRequestCompletes(logout: Logout, peerCount: Int) async throws {
        try await withCluster(of: peerCount) { peers in
            let stores = peers.map { SessionStore($0, options: .sessions(ttl: .hours(1))) }
            // With this many users, every peer owns some of their keys.
            for user in (0..<12).map({ "user \($0)" }) {
                let id = try await stores[0].logIn(user, user: user)
                let session = try #require(try await stores[0].load(id, as: String.self))
                let request = Task {
                    withUnsafeCurrentTask { $0?.cancel() }
                    try await logOut(logout, id: id, session: session, in: stores[0])
                }
                try await request.value
                for store in stores {
                    #expect(try await store.get(id, as: String.self) == nil)
                }
            }
        }
    }
}
