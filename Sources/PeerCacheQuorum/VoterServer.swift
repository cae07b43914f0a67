// PeerCacheQuorum implements strict caches, which use quorums instead of a primary (`protocol.md, "Strict caches"`).
// ``StrictCache`` performs the caller's reads and writes through a ``VoterQuorum``, and ``VoterServer`` serves them at each voter.
// ``VoterDriver`` updates the set of slots that this peer may vote on when the membership changes.

package import PeerCacheEngine

/// The plug-in that serves the quorum reads, quorum writes and seals that this peer receives as a voter.
package struct VoterServer: Plugin {
    /// The context of one request on which this peer may vote.
    private struct Ballot {
        let reply: Reply
        /// Nil if the cache is not registered here. This peer still votes, because it has the eviction watermarks of the cache's keys.
        let cache: UntypedCache?
        let hash: UInt64
        let votes: VoteTable
        let placement: UInt64

        /// Check this both before and after casting a vote.
        var isVoting: Bool { votes.requestVote(on: Slot(hash: hash), placement: placement) }
    }

    private let voters: VoterDriver
    private let callers: RemoteCallers
    private let hashKey: HashKey
    private var cluster: Cluster { voters.cluster }

    package init(voters: VoterDriver, callers: RemoteCallers, hashKey: HashKey) {
        self.voters = voters
        self.callers = callers
        self.hashKey = hashKey
    }

    package func handleRequest(_ message: IncomingMessage) -> Bool {
        switch message.request {
        case .quorumRead(let sizes, let placement, let value):
            guard let ballot = ballot(message, sizes, placement) else { break }
            ballot.cache?.statistics.sampleForAudit(ballot.hash)
            read(message, value, ballot)
        case .quorumStore(let sizes, let placement, let stamp):
            if let ballot = ballot(message, sizes, placement) {
                store(message, stamp, ballot)
            }
        case .seal(let placement):
            seal(message, under: placement)
        default:
            return false
        }
        return true
    }

    /// Returns the context for voting on a request. If this peer cannot vote on it, this refuses the request and returns `nil`.
    private func ballot(_ message: IncomingMessage, _ sizes: QuorumSizes?, _ placement: UInt64) -> Ballot? {
        let reply = message.reply
        let cache = voters.caches[message.cache]
        guard let sizes else {
            reply.reject(.malformed)
            return nil
        }
        if let descriptor = cache?.descriptor {
            let hasUsableTypes = descriptor.acceptsFingerprint(types: message.fingerprint) || !involvesValue(message)
            guard hasUsableTypes, descriptor.quorumSizes == sizes else {
                reply.reject(.incompatible)
                return nil
            }
        }
        let support = cache?.strictSupport as? QuorumSupport
        guard let votes = support?.votes ?? voters.knownVotes(of: sizes) else {
            reply.send(abstention(under: placement))
            return nil
        }
        let secret =
            cache?.descriptor.secret ?? hashKey.hashSecret(cache: CacheName.base(of: String(decoding: message.cache, as: UTF8.self)))
        cache?.statistics.counters.add(.served)
        return Ballot(reply: reply, cache: cache, hash: secret.hash(message.key), votes: votes, placement: placement)
    }

    /// A removal needs only stamps, so it can reach the voters of a release with other types.
    private func involvesValue(_ message: IncomingMessage) -> Bool {
        guard case .quorumRead(_, _, let value) = message.request else { return !Content(message.content).isRemoval }
        return value != .none
    }

    /// Returns the response to send when this peer cannot vote, either because it has a different placement or because it is not ready.
    private func abstention(under placement: UInt64) -> Response {
        let digest = cluster.routing.digest
        return digest == placement ? .rejected(.abstained) : .notOwner(placement: digest)
    }

    private func read(_ message: IncomingMessage, _ value: Request.WantedValue, _ ballot: Ballot) {
        guard ballot.isVoting else {
            ballot.reply.send(abstention(under: ballot.placement))
            return
        }
        guard let cache = ballot.cache else {
            // The cache is not registered here, so vote with a watermark, as if every entry had been evicted.
            let watermark = voters.replicator.store.unregisteredWatermark(of: BucketIndex(hash: ballot.hash))
            let vote = QuorumRead.Response(latestKnownStamp: watermark, entry: .missing)
            cast(.vote(vote), ballot)
            return
        }
        let request = CacheRequest(message, cache: cache, callers: callers)
        if let size = ValueSize(body: message.body), let refusal = cache.entries.refusal(ofValueBytes: size.bytes, for: request.view) {
            cast(.full(refusal.message), ballot)
            return
        }
        if value != .none {
            let hasResponded = cache.responder.respondWithStoredValue(
                to: request,
                onlyIfSmall: value == .ifSmall,
                else: .abstained,
                if: { ballot.isVoting }
            )
            if hasResponded {
                return
            }
        }
        let voter = LocalVoter(of: cache, votes: ballot.votes)
        cast(.vote(voter.localState(request.view)), ballot)
    }

    private func store(_ message: IncomingMessage, _ stamp: Stamp, _ ballot: Ballot) {
        guard cluster.clock.accepts(stamp) else {
            cluster.counters.add(.clockSkew)
            ballot.reply.reject(.clockSkew)
            return
        }
        // Store the write even if this peer is not voting. In that case the response is an abstention.
        let wasVoting = ballot.isVoting
        var result = WriteResult.discarded
        if let cache = ballot.cache {
            let voter = LocalVoter(of: cache, votes: ballot.votes)
            result = voter.store(message.content, to: KeyView(bytes: message.key, hash: ballot.hash), stamp: stamp)
        } else {
            dropWrite(stamp, toCacheNamed: message.cache, in: BucketIndex(hash: ballot.hash))
        }
        let response = wasVoting ? .applied(ResponseStatus(result), stamp) : abstention(under: ballot.placement)
        cast(response, ballot)
    }

    /// Treats a write to a cache that is not registered here as stored and evicted.
    private func dropWrite(_ stamp: Stamp, toCacheNamed name: UnsafeRawBufferPointer, in bucket: BucketIndex) {
        let store = voters.replicator.store
        let caches = voters.caches.byIndex
        store.raiseUnregisteredWatermark(of: bucket, to: stamp) { index in
            // The application may have registered the cache since the request was looked up.
            guard let cache = caches[index] else { return false }
            return !cache.descriptor.nameBytes.elementsEqual(name)
        }
        store.raiseWatermark(of: bucket, to: stamp) { _ in .zero }
    }

    private func cast(_ vote: Response, _ ballot: Ballot) {
        ballot.reply.send(ballot.isVoting ? vote : abstention(under: ballot.placement))
    }

    private func seal(_ message: IncomingMessage, under placement: UInt64) {
        let reply = message.reply
        let replicator = voters.replicator
        guard let (seal, sizes) = try? PayloadDecoder.seal(message.body, placement: placement) else {
            reply.reject(.malformed)
            return
        }
        voters.respond(seal, sizes, until: message.deadline) { [cluster] response in
            guard let response else {
                reply.send(cluster.notOwner)
                return
            }
            let bytes = PayloadEncoder.sealAnswer(response, clearWatermarks: replicator.slotExchange.clearedCaches)
            reply.send(.body(ByteBuffer(bytes: bytes)))
        }
    }
}
