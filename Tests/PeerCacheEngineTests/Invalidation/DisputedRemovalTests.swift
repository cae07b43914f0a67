import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests removals of many values while a healthy member has another placement, and therefore does not acknowledge them.
@Suite(.simulated, .timeLimit(.minutes(2))) struct DisputedRemovalTests {
    enum Removal: CaseIterable {
        case tag
        case wholeCache
    }

    private static let disagreementDuration = Duration.milliseconds(600)

    /// Returns how long an invalidation takes, and checks that the member gets it again once it agrees.
    private func duration(of removal: Removal, after prepare: (CachePeer) -> Void) async throws -> Duration {
        var elapsed = Duration.zero
        try await withRunningPeer(testConfiguration { $0.requestTimeout = .seconds(2) }) { peer in
            let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable())
            let agreesAt = Lock(MonotonicTime.distantFuture)
            let acknowledgementCount = Lock(0)
            let script: ScriptedPeer.Script = { kind in
                guard kind == .removeTags || kind == .clear else { return .ok }
                guard ClusterClock.monotonicNow >= agreesAt.withLock({ $0 }) else { return .notOwner }
                acknowledgementCount.withLock { $0 += 1 }
                return .ok
            }
            try await ScriptedPeer.join(peer, weight: 1, script: script) { _, _ in
                prepare(peer)
                let start = ClusterClock.monotonicNow
                agreesAt.withLock { $0 = start + TimeSpan(Self.disagreementDuration) }
                switch removal {
                case .tag:
                    await cache.invalidate(tagged: "red")
                case .wholeCache:
                    await cache.invalidateAll()
                }
                elapsed = (ClusterClock.monotonicNow - start).duration
                try await eventually("the member has acknowledged the removal") { acknowledgementCount.withLock { $0 } > 0 }
            }
        }
        return elapsed
    }

    @Test(arguments: Removal.allCases) func invalidationIsQueuedWhileAVerdictIsDisputed(removal: Removal) async throws {
        let elapsed = try await duration(of: removal) { $0.cluster.health.recordSilentDeath() }
        #expect(elapsed < .milliseconds(200))
    }

    @Test(arguments: Removal.allCases) func invalidationWaitsForAnOrdinaryChangeOfMembers(removal: Removal) async throws {
        let elapsed = try await duration(of: removal) { _ in }
        #expect(elapsed >= Self.disagreementDuration)
    }

    @Test func disagreeingMemberReceivesEveryBatchOfTags() async throws {
        try await withRunningPeer(testConfiguration()) { peer in
            let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable())
            let received = Lock(Set<HashedTag>())
            let answer: ScriptedPeer.Responder = { request, _ in
                guard request.kind == .removeTags, let removals = try? WireTagRemovals(request.value) else { return false }
                received.withLock { $0.formUnion(removals.records.map(\.tag)) }
                return false
            }
            try await ScriptedPeer.join(peer, weight: 1, script: { $0 == .removeTags ? .notOwner : .ok }, answer: answer) { _, _ in
                let tags = (0...WireTagRemovals.countMax).map { "tag \($0)" }
                peer.cluster.health.recordSilentDeath()
                await cache.invalidate(taggedAnyOf: tags)
                #expect(received.withLock { $0.count } == tags.count)
            }
        }
    }
}
