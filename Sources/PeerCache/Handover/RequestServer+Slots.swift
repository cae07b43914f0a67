internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Claims, pages and digests for other peers.
extension RequestServer {
    func handleSlots(_ request: WireRequest, _ connection: PeerConnection) {
        do throws(WireError) {
            switch request.kind {
            case .claim: try claim(request, connection)
            case .pull: try pull(request, connection)
            case .compare: try compare(request, connection)
            case .seal: try seal(request, connection)
            default: break
            }
        } catch { Reply(id: request.id, connection: connection).refuse(.malformed) }
    }

    /// Answered only under the same placement: from then on this peer takes nothing more as owner of slots that it lost.
    private func claim(_ request: WireRequest, _ connection: PeerConnection) throws(WireError) {
        let (slots, isMissed) = try PageReader.claim(request.value)
        let placement = request.placement, asker = connection.peer, deadline = deadline(of: request)
        answerLater(request, connection) {
            guard self.peer.table.routing.digest == placement else { return nil }
            if isMissed { self.peer.replicator.handle(.missed(slots, reportedBy: asker), self.peer) }
            let answer = self.peer.replicator.answer(to: slots, of: asker, placement: placement, until: deadline, self.peer)
            guard let answer else { return nil }
            return self.peer.slotExchange.encode(answer)
        }
    }

    private func seal(_ request: WireRequest, _ connection: PeerConnection) throws(WireError) {
        let (seal, scheme) = try PageReader.seal(request.value, placement: request.placement)
        let reply = Reply(id: request.id, connection: connection)
        peer.voters.answer(seal, scheme, until: deadline(of: request), peer) { [peer] answer in
            guard let answer else { return reply.refuse(.notOwner, digest: peer.table.routing.digest) }
            let bytes = PageWriter.sealAnswer(answer, floors: peer.slotExchange.clearedCaches, tags: peer.store.tagRemovals)
            reply.send(ByteBuffer(bytes: bytes))
        }
    }

    /// The monotonic time in nanoseconds at which the sender of a request that has just arrived gives up.
    private func deadline(of request: WireRequest) -> Int64 {
        request.deadlineMilliseconds == 0 ? .max : ClusterClock.monotonicNanoseconds + Int64(request.deadlineMilliseconds) * 1_000_000
    }

    private func pull(_ request: WireRequest, _ connection: PeerConnection) throws(WireError) {
        let pull = try PageReader.pull(request.value)
        let reply = Reply(id: request.id, connection: connection)
        let withExpired = request.flags.contains(.expired), since = request.stamp.clock
        guard request.flags.contains(.gathering) else { return send(pull, reply, withExpired: withExpired) }
        // For fast caches. The store may hold a slot for strict ones alone: a page of it would look as if there were nothing.
        let asker = connection.peer, placement = request.placement
        beside(connection) { [peer] in
            func sendable() -> PullRequest? {
                peer.replicator.state.withLock { $0.machine.sendablePart(of: pull, to: asker, placement: placement) }
            }
            guard let part = sendable() else { return reply.refuse(.notOwner, digest: peer.table.routing.digest) }
            if part.slots.isEmpty { return reply.refuse(.notHolder) }
            self.send(part, reply, withExpired: withExpired, since: since) { sendable()?.slots.count ?? 0 >= part.slots.count }
        }
    }

    /// - Parameter isGood: asked when the page has been read; no: it is to be asked for again.
    private func send(_ pull: PullRequest, _ reply: Reply, withExpired: Bool, since: UInt64 = 0, if isGood: () -> Bool = { true }) {
        guard let page = peer.slotExchange.page(pull, withExpired: withExpired, since: since) else { return reply.refuse(.notHolder) }
        if isGood() { reply.send(ByteBuffer(bytes: page)) } else { reply.refuse(.overloaded) }
    }

    private func compare(_ request: WireRequest, _ connection: PeerConnection) throws(WireError) {
        let others = try PageReader.compare(request.value)
        answerLater(request, connection) { [peer] in
            peer.comparing { PageWriter.differences(peer.slotExchange.differences(from: others, of: connection.peer, isComparable: $0)) }
        }
    }

    /// Answers in a task: the replicator's lock may be held for long, and the event loop has pings to answer. If `answer` returns
    /// `nil`, the request is refused and its sender asks again later.
    private func answerLater(_ request: WireRequest, _ connection: PeerConnection, _ answer: @escaping @Sendable () -> [UInt8]?) {
        let reply = Reply(id: request.id, connection: connection)
        beside(connection) {
            if let value = answer() { return reply.send(ByteBuffer(bytes: value)) }
            reply.refuse(.notOwner, digest: self.peer.table.routing.digest)
        }
    }
}
