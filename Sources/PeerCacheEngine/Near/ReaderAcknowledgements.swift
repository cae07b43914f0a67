/// Makes a change wait until the readers have dropped the old value from their near caches (`protocol.md, "Near cache"`).
///
/// A reader acknowledges only when it is asked, so invalidations that no call waits for cost nothing more. The request usually shares a
/// frame with the invalidation, and gives up on a slow reader like any other call with a fallback.
final class ReaderAcknowledgements: Sendable {
    private typealias Unacknowledged = InvalidationSender.Unacknowledged

    private let cluster: Cluster
    private let sender: InvalidationSender
    /// The tasks that wait for read leases to end. They have their own limit, because one sick reader can hold up many writes.
    let leaseWaits = TaskOwner(countMax: 131_072, threads: .library)
    private let lateAcknowledgements = ChangeSignal()

    init(cluster: Cluster, sender: InvalidationSender) {
        self.cluster = cluster
        self.sender = sender
    }

    /// Asks the readers to acknowledge the invalidations that have been sent so far. Returns `nil` if there is nothing to wait for.
    /// - Parameter caller: The peer that has requested the change. It drops its own entries when it receives the response.
    func request(_ scope: ReaderLedger.Scope, waiting wait: ReaderWait, except caller: PeerID? = nil) -> PendingReaders? {
        let invalidations = unacknowledged(scope).filter { $0.reader != caller }
        return request(invalidations, waiting: wait)
    }

    /// Invalidates all entries of the readers that the caller of a bulk removal does not contact, and asks them to acknowledge that. Such a
    /// reader has only just joined, or has been declared dead.
    /// - Parameter recipients: The origin tags of the caller and of the members that it contacts.
    func invalidateReaders(of cache: CacheDescriptor, waiting wait: ReaderWait, except recipients: [UInt32]) -> PendingReaders? {
        let lifetime = max(cache.nearFor, NearLease.readLeaseMax)
        let contacted = Set(recipients)
        let others = sender.readers(confirmedAfter: ClusterClock.coarseNow - lifetime).filter { peer in
            !contacted.contains(peer.originTag) && !hasGivenUpEntries(peer)
        }
        guard !others.isEmpty else { return nil }
        for peer in others {
            sender.send(.everything, to: peer)
        }
        let invalidations = unacknowledged(.slots).filter { others.contains($0.reader) }
        return request(invalidations, waiting: wait)
    }

    /// Returns the readers that have not acknowledged a loss of slots.
    func laggingReaders() -> [LaggingReader] {
        let now = ClusterClock.monotonicNow
        return unacknowledged(.slots).map { LaggingReader(id: $0.reader, confirmedAgo: now - $0.notice.exposure.confirmedAt) }
    }

    private func unacknowledged(_ scope: ReaderLedger.Scope) -> [Unacknowledged] {
        var invalidations = sender.unacknowledged(scope)
        invalidations.removeAll { hasGivenUpEntries($0.reader) }
        return invalidations
    }

    /// A peer disables its near cache before it announces that it is leaving.
    private func hasGivenUpEntries(_ peer: PeerID) -> Bool {
        let status = cluster.routing.view?.member(peer)?.status
        return status == .leaving || status == .left
    }

    private func request(_ invalidations: [Unacknowledged], waiting wait: ReaderWait) -> PendingReaders? {
        guard !invalidations.isEmpty else { return nil }
        let pending = PendingReaders(count: invalidations.count)
        for invalidation in invalidations {
            // A lease makes it safe not to wait for such a reader's response. The request still shows whether it has recovered.
            if wait == .untilLeaseEnds, wasRecentlySlow(invalidation.reader) {
                ask(for: invalidation, waiting: .unlessSlow()) { _ in }
                outlast(invalidation, waiting: wait, pending)
                continue
            }
            ask(for: invalidation, waiting: .unlessSlow()) { [self] isAcknowledged in
                if isAcknowledged {
                    pending.record(.complete)
                } else {
                    outlast(invalidation, waiting: wait, pending)
                }
            }
        }
        return pending
    }

    /// A throttled reader seems healthy between its pauses, and would otherwise delay a change in each of them.
    private func wasRecentlySlow(_ reader: PeerID) -> Bool {
        !cluster.health.sustained(reader).isAnswering || sender.isOnProbation(reader)
    }

    /// Returns whether a peer may get a read lease. A sick one does not, so it delays changes only until its current lease has ended.
    func mayHoldReadLease(_ reader: PeerID) -> Bool {
        let isMember = cluster.routing.view?.member(reader)?.status.isPlaced ?? false
        return isMember && !wasRecentlySlow(reader)
    }

    /// - Parameter completion: Receives whether the reader has acknowledged. It may be called on any thread.
    private func ask(for invalidation: Unacknowledged, waiting policy: WaitPolicy, completion: @escaping @Sendable (Bool) -> Void) {
        let reader = invalidation.reader
        guard let connection = cluster.directory.connection(to: reader) else {
            completion(false)
            return
        }
        let number = invalidation.notice.number
        let message = Message(.acknowledgeInvalidations(through: number))
        let deadline = ClusterClock.monotonicNow + cluster.defaultTimeout.timeSpan
        // Reads that fill the connection must not make a healthy reader look sick. The deadline keeps these requests from piling up.
        connection.call(message, until: deadline, waiting: policy, ignoresRequestLimit: true) { [self] response in
            switch response {
            case .ok:
                sender.recordAcknowledgement(through: number, by: reader)
                completion(true)
            // The connection was a duplicate, and has just been replaced.
            case .unanswered(.unreachable) where isReplaced(connection):
                ask(for: invalidation, waiting: policy, completion: completion)
            case .unanswered(.timedOut):
                sender.recordLateAcknowledgement(by: reader)
                completion(false)
            default:
                completion(false)
            }
        }
    }

    private func isReplaced(_ connection: PeerConnection) -> Bool {
        guard let current = cluster.directory.connection(to: connection.peer) else { return false }
        return current !== connection
    }

    /// Ends the wait for a reader that has not acknowledged in time.
    private func outlast(_ invalidation: Unacknowledged, waiting wait: ReaderWait, _ pending: PendingReaders) {
        let exposure = invalidation.notice.exposure
        let now = ClusterClock.monotonicNow
        switch wait {
        case .whileAnswering(let nearFor):
            pending.record(now < exposure.confirmedAt + nearFor ? .lagging : .complete)
        case .untilLeaseEnds where now >= exposure.leaseEnd:
            pending.record(.complete)
        case .untilLeaseEnds:
            let task = leaseWaits.start { [self] in
                let outcome = await waitForLease(of: invalidation)
                pending.record(outcome)
            }
            if task == nil {
                pending.record(.interrupted)
            }
        }
    }

    /// Waits until the reader's lease has ended, or until it acknowledges after all.
    private func waitForLease(of invalidation: Unacknowledged) async -> PendingReaders.Outcome {
        let leaseEnd = invalidation.notice.exposure.leaseEnd
        ask(for: invalidation, waiting: .unlessUnresponsive(orSickAfter: leaseEnd)) { [lateAcknowledgements] isAcknowledged in
            if isAcknowledged {
                lateAcknowledgements.notify()
            }
        }
        while ClusterClock.monotonicNow < leaseEnd {
            guard !Task.isCancelled else { return .interrupted }
            let isAcknowledged = await lateAcknowledgements.wait(until: leaseEnd) { sender.isAcknowledged(invalidation) }
            if isAcknowledged {
                break
            }
        }
        return .complete
    }
}
