package import PeerCacheEngine

/// Connects a strict cache to the engine. It creates the cache's quorum components, which all vote according to one ``VoteTable``.
package final class QuorumSupport: StrictCacheSupport {
    let votes: VoteTable

    package init(votes: VoteTable) {
        self.votes = votes
    }

    package var quorumSizes: QuorumSizes { votes.quorumSizes }

    package func isVoting(on slot: Slot, placement: UInt64) -> Bool {
        votes.isVoting(on: slot, placement: placement)
    }

    package func serve(_ request: CacheRequest) {
        StrictOwnerServer.serve(request)
    }

    package func makeResolver(for local: LocalComponents, sourceLoader: SourceLoader) -> any MissResolver {
        StrictResolver(cluster: local.cluster, entries: local.entries, sourceLoader: sourceLoader, quorum: makeQuorum(for: local))
    }

    package func makeConsistency(for local: LocalComponents, keyLoader: KeyLoader) -> any Consistency {
        StrictCache(local: local, keyLoader: keyLoader, quorum: makeQuorum(for: local))
    }

    private func makeQuorum(for local: LocalComponents) -> VoterQuorum {
        let localVoter = LocalVoter(
            cluster: local.cluster,
            cache: local.cache,
            entries: local.entries,
            nearCache: local.nearCache,
            votes: votes
        )
        return VoterQuorum(localVoter: localVoter, statistics: local.statistics)
    }
}
