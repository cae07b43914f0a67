internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// What this peer answers as a voter of strict caches (`Protocol.md, "Strict caches"`).
extension RequestServer {
    private struct Ballot {
        let request: WireRequest
        /// Nil: it is not registered here. This peer votes all the same, as it holds the floors of the cache's keys.
        let cache: UntypedCache?
        let hash: UInt64
        let votes: Votes
        let reply: Reply

        /// To be asked before and after what counts as a vote.
        var takesPart: Bool { votes.contains(Slot(hash: hash), placement: request.placement) }
    }

    /// A request to the owner of a key: a load for a reader that found nothing at the voters, or a question for a value that was too long for a page.
    func answerLoad(_ request: CacheRequest) {
        let cache = request.cache, reply = request.reply
        guard request.wire.kind == .get else { return reply.refuse(request.wire.kind == .getMany ? .unsupported : .incompatible) }
        if request.wire.flags.contains(.fallback) {
            if !answerHeld(request) { answerAbsent(request) }
            return
        }
        let routing = peer.table.routing
        guard routing.isOwned(request.hash) else { return reply.refuse(.notOwner, digest: routing.digest) }
        let offers = request.wire.flags.contains(.loads)
        guard cache.loader != nil || offers else { return reply.refuse(.noLoader, miss: cache.missReason(request.key)) }
        guard peer.clock.accepts(request.wire.stamp) else { return reply.refuse(.clockSkew) }
        if request.wire.flags.contains(.refresh) { return cache.refresh(request.key, above: request.wire.stamp) }
        cache.counters.add(.served)
        let key = request.key, miss = cache.missReason(key)
        joinLoad(key, of: cache, known: request.wire.stamp, for: reply, offers: offers) { reply.send($0, of: cache, miss: miss) }
    }

    func handleVote(_ request: WireRequest, _ reply: Reply) {
        guard let scheme = QuorumScheme(code: request.scheme) else { return reply.refuse(.malformed) }
        let cache = peer.cache(named: request.cache)
        if let cache, !cache.takes(types: request.type) || cache.scheme != scheme {
            return reply.refuse(.incompatible)
        }
        guard let votes = cache?.votes ?? peer.voters.knownVotes(of: scheme) else { return abstain(request, reply) }
        let hash = cache?.secret.hash(request.key) ?? peer.hash(request.key, cache: request.cache)
        let ballot = Ballot(request: request, cache: cache, hash: hash, votes: votes, reply: reply)
        cache?.counters.add(.served)
        if request.kind == .read { read(ballot) } else { store(ballot) }
    }

    /// Not a voter under the caller's placement: this peer has another one, or is not ready.
    private func abstain(_ request: WireRequest, _ reply: Reply) {
        let digest = peer.table.routing.digest
        reply.refuse(digest == request.placement ? .abstained : .notOwner, digest: digest)
    }

    private func read(_ ballot: Ballot) {
        let request = ballot.request, hash = ballot.hash
        guard ballot.takesPart else { return abstain(request, ballot.reply) }
        guard let cache = ballot.cache else {
            // As if all had been dropped.
            return vote(.absent, stamp: peer.store.floor(of: BucketIndex(hash: hash)), ballot)
        }
        let asked = CacheRequest(wire: request, cache: cache, hash: hash, connection: ballot.reply.connection)
        if request.flags.contains(.value) {
            let isSmall = request.flags.contains(.small), votes = ballot.votes, placement = request.placement
            let isAnswered = answerHeld(asked, isSmall: isSmall, else: .abstained) {
                votes.contains(Slot(hash: hash), placement: placement)
            }
            if isAnswered { return }
        }
        let known = cache.known(asked.view)
        let status: ResponseStatus = known.isHeld ? (known.isTombstone ? .removed : .held) : .absent
        vote(status, stamp: known.guardStamp, version: known.version, ballot)
    }

    private func store(_ ballot: Ballot) {
        let request = ballot.request
        guard peer.clock.accepts(request.stamp) else {
            peer.counters.add(.clockSkew)
            return ballot.reply.refuse(.clockSkew)
        }
        let tookPart = ballot.takesPart
        var result = WriteResult.forgotten
        if let cache = ballot.cache {
            result = cache.store(ContentView(request), to: KeyView(bytes: request.key, hash: ballot.hash), stamp: request.stamp)
        } else {
            peer.store.raiseFloor(of: BucketIndex(hash: ballot.hash), to: request.stamp) { _ in .zero }
        }
        // What is newer is taken in anyway.
        guard tookPart else { return abstain(request, ballot.reply) }
        vote(ResponseStatus(result), stamp: request.stamp, ballot)
    }

    /// Answers, if what was done counts as a vote.
    private func vote(_ status: ResponseStatus, stamp: Stamp, version: UInt64 = 0, _ ballot: Ballot) {
        guard ballot.takesPart else { return abstain(ballot.request, ballot.reply) }
        ballot.reply.send(status, stamp: stamp, version: version)
    }
}
