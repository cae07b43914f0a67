/// Serves replication requests from other peers. It uses tasks, because waiting for the replicator's lock could stall an event loop.
extension Replicator {
    /// How long a report request may wait for a placement that this peer is about to adopt.
    private static let placementWaitMax = TimeSpan.milliseconds(100)

    func serve(_ message: IncomingMessage, _ callers: RemoteCallers, _ replication: ReplicationTracker) {
        let reply = message.reply
        do throws(WireError) {
            switch message.request {
            case .slotReport(let placement):
                try serveReport(message, placement: placement, callers: callers, replication: replication)
            case .compare:
                try serveComparison(message, callers: callers)
            case .pull(let isTakeover, let withExpired, let since, let placement, let sizes):
                let pull = try PayloadDecoder.pull(message.body)
                if isTakeover {
                    callers.offload(reply.connection) { [self] in
                        serveTakeover(pull, reply, withExpired: withExpired, since: since, placement: placement)
                    }
                } else if let sizes {
                    serveVoter(pull, reply, sizes: sizes)
                } else {
                    send(pull, reply, withExpired: withExpired)
                }
            default:
                reply.reject(.unsupported)
            }
        } catch {
            reply.reject(.malformed)
        }
    }

    /// Sends a slot report, but only if both peers have the same placement. The requester can then be sure that this peer has stopped
    /// accepting writes for the slots that it no longer owns.
    private func serveReport(
        _ message: IncomingMessage,
        placement: UInt64,
        callers: RemoteCallers,
        replication: ReplicationTracker
    ) throws(WireError) {
        let (slots, isMissed) = try PayloadDecoder.reportRequest(message.body)
        let requester = message.reply.connection.peer
        let deadline = message.deadline
        let reply = message.reply
        @Sendable func makeBody() -> [UInt8]? {
            guard cluster.routing.digest == placement else { return nil }
            if isMissed {
                handle(.missed(slots, reportedBy: requester))
            }
            let unverified = replication.unverifiedSlots
            let response = respond(to: slots, of: requester, placement: placement, unverified: unverified, until: deadline)
            guard var report = response else { return nil }
            report.laggingReaders = coherence.acknowledgements.laggingReaders()
            return slotExchange.encode(report)
        }
        // The requester does not know this peer's readers, so it must not serve until they have dropped the slots or lost their leases.
        @Sendable func respondAfterReaders() {
            guard cluster.routing.digest == placement else {
                reply.send(cluster.notOwner)
                return
            }
            guard let readers = coherence.acknowledgements.request(.slots, waiting: .untilLeaseEnds) else {
                respondInTask(reply, callers: callers, makeBody: makeBody)
                return
            }
            readers.whenFinished { [self] outcome in
                if outcome == .interrupted {
                    reply.send(cluster.notOwner)
                } else {
                    respondInTask(reply, callers: callers, makeBody: makeBody)
                }
            }
        }

        let currentDigest = cluster.routing.digest
        guard currentDigest != placement, cluster.lifecycle.transport?.view?.digest == placement else {
            respondAfterReaders()
            return
        }
        // This peer is still building the placement. A refusal would cost the requester a delay and a needless exchange of member lists.
        // If too many requests are waiting, this one is rejected, and the requester retries as it does after a refusal.
        callers.start(reply) { [self] in
            _ = await cluster.table.waitForChange(of: currentDigest, deadline: ClusterClock.monotonicNow + Self.placementWaitMax)
            respondAfterReaders()
        }
    }

    private func serveComparison(_ message: IncomingMessage, callers: RemoteCallers) throws(WireError) {
        let summaries = try PayloadDecoder.compare(message.body)
        let requester = message.reply.connection.peer
        respondInTask(message.reply, callers: callers) { [self] in
            comparing { isComparable in
                let differences = slotExchange.differences(from: summaries, of: requester, isComparable: isComparable)
                return PayloadEncoder.differences(differences)
            }
        }
    }

    /// Sends only the slots that ``ReplicaMachine`` holds. The store may hold other slots, but only for strict caches. If those slots were
    /// sent, the requester would conclude that they have no primary-backup entries.
    private func serveTakeover(_ pull: PullRequest, _ reply: Reply, withExpired: Bool, since: ClockReading, placement: UInt64) {
        let requester = reply.connection.peer
        func sendablePart() -> PullRequest? {
            state.withLock { $0.machine.sendablePart(of: pull, to: requester, placement: placement) }
        }

        let mayHaveRemovedValues = pull.isMerge && state.withLock { $0.machine.awaitsFirstReport(of: requester) }
        guard !mayHaveRemovedValues, let part = sendablePart() else {
            reply.send(cluster.notOwner)
            return
        }
        if part.slots.isEmpty {
            reply.reject(.notReplica)
            return
        }
        guard prepareToSendSlots() else {
            reply.send(.rejected(.overloaded))
            return
        }
        send(part, reply, withExpired: withExpired, since: since) {
            let stillSendableCount = sendablePart()?.slots.count ?? 0
            return stillSendableCount >= part.slots.count
        }
    }

    private func serveVoter(_ pull: PullRequest, _ reply: Reply, sizes: QuorumSizes) {
        guard let batch = voterExchange(for: sizes).transferBatch(pull, withExpired: true) else {
            reply.reject(.notReplica)
            return
        }
        reply.send(.body(ByteBuffer(bytes: batch)))
    }

    /// - Parameter makeBody: Returns the body of the response. If it returns `nil`, the request is refused and its sender asks again later.
    private func respondInTask(_ reply: Reply, callers: RemoteCallers, makeBody: @escaping @Sendable () -> [UInt8]?) {
        callers.offload(reply.connection) { [self] in
            respond(with: makeBody(), reply)
        }
    }

    private func respond(with body: [UInt8]?, _ reply: Reply) {
        if let body {
            reply.send(.body(ByteBuffer(bytes: body)))
        } else {
            reply.send(cluster.notOwner)
        }
    }

    /// - Parameter isValid: Called after the batch has been read. If it returns `false`, the other peer must retry.
    private func send(
        _ pull: PullRequest,
        _ reply: Reply,
        withExpired: Bool,
        since: ClockReading = .zero,
        if isValid: () -> Bool = { true }
    ) {
        // The receiver would serve unchecked values. Without them, it asks the tier.
        let checkedPart = pull.skipping(resumption.withheldCacheNames)
        guard let batch = slotExchange.transferBatch(checkedPart, withExpired: withExpired, since: since) else {
            reply.reject(.notReplica)
            return
        }
        guard isValid() else {
            reply.send(.rejected(.overloaded))
            return
        }
        reply.send(.body(ByteBuffer(bytes: batch)))
        recordSent(batch, for: pull, to: reply.connection.peer)
    }
}
