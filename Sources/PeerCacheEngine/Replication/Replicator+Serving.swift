/// Serves replication requests from other peers. It uses tasks, because waiting for the replicator's lock could stall an event loop.
extension Replicator {
    func serve(_ message: IncomingMessage, _ callers: RemoteCallers) {
        let reply = message.reply
        let requester = reply.connection.peer
        /// If `body` returns nil, the request is refused and its sender asks again later.
        func respondInTask(_ body: @escaping @Sendable () -> [UInt8]?) {
            callers.offload(reply.connection) { [cluster] in reply.send(body().map { .body(ByteBuffer(bytes: $0)) } ?? cluster.notOwner) }
        }
        do throws(WireError) {
            switch message.request {
            case .slotReport(let placement):
                // Report only if both peers have the same placement. The requester can then be sure that this peer has stopped accepting
                // writes for the slots that it no longer owns.
                let (slots, isMissed) = try PayloadDecoder.reportRequest(message.body)
                let deadline = message.deadline
                respondInTask { [self] in
                    guard cluster.routing.digest == placement else { return nil }
                    if isMissed {
                        handle(.missed(slots, reportedBy: requester))
                    }
                    return respond(to: slots, of: requester, placement: placement, until: deadline).map { slotExchange.encode($0) }
                }
            case .compare:
                let summaries = try PayloadDecoder.compare(message.body)
                respondInTask { [self] in
                    comparing { PayloadEncoder.differences(slotExchange.differences(from: summaries, of: requester, isComparable: $0)) }
                }
            case .pull(let isTakeover, let withExpired, let since, let placement):
                let pull = try PayloadDecoder.pull(message.body)
                guard isTakeover else {
                    return send(pull, reply, withExpired: withExpired)
                }
                // Send only the slots that ``ReplicaMachine`` holds. The store may hold other slots, but only for strict caches. If those
                // slots were sent, the requester would conclude that they have no primary-backup entries.
                callers.offload(reply.connection) { [self] in
                    func sendable() -> PullRequest? {
                        state.withLock { $0.machine.sendablePart(of: pull, to: requester, placement: placement) }
                    }
                    guard let part = sendable() else {
                        return reply.send(cluster.notOwner)
                    }
                    if part.slots.isEmpty {
                        return reply.reject(.notReplica)
                    }
                    send(part, reply, withExpired: withExpired, since: since) { sendable()?.slots.count ?? 0 >= part.slots.count }
                }
            default:
                reply.reject(.unsupported)
            }
        } catch {
            reply.reject(.malformed)
        }
    }

    /// - Parameter isValid: Called after the batch has been read. If it returns `false`, the other peer must retry.
    private func send(_ pull: PullRequest, _ reply: Reply, withExpired: Bool, since: UInt64 = 0, if isValid: () -> Bool = { true }) {
        guard let batch = slotExchange.transferBatch(pull, withExpired: withExpired, since: since) else {
            return reply.reject(.notReplica)
        }
        reply.send(isValid() ? .body(ByteBuffer(bytes: batch)) : .rejected(.overloaded))
    }
}
