/// The replicas that read one cache from their own stores, and are therefore readers of every key in their slots
/// (`protocol.md, "Reads at replicas"`). This is the owner's side, and ``ReplicaReader`` is the replica's.
///
/// A Redis client can read from several peers in turn, and must not see a value go backwards. If the subscribers serve Redis ports, the
/// owner therefore reveals a change only once the key is *settled*, which means that no subscriber can still read an older copy.
///
/// A registration that replaces another takes over this object, because the replicas still depend on its invalidations.
package final class ReplicaSubscribers: Sendable {
    /// How long after a transaction's lock replicas may not read their copies. Frequent transactions thus rarely wait for a replica.
    private static let pauseAfterLock = TimeSpan.seconds(10)

    private struct Subscriber {
        /// The replica's bit in the sharer masks.
        let bit: UInt64
        let servesPort: Bool
        var subscription: ReplicaSubscription
    }

    private struct State {
        var subscribers = SortedMap<PeerID, Subscriber>()
        var pausedUntil = MonotonicTime.distantPast
    }

    private let coherence: NearCoherence
    /// Invalidations are sent under this lock, so that a caller that finds nothing to send can rely on them having been numbered.
    private let state = Lock(State())
    /// Lets writes skip the lock. It changes only under the lock.
    private let hasSubscribers = Atomic(false)
    /// Lets reads skip the lock. It changes only under the lock.
    private let hasPortSubscribers = Atomic(false)

    init(coherence: NearCoherence) {
        self.coherence = coherence
    }

    package var isEmpty: Bool { !hasSubscribers.load(ordering: .sequentiallyConsistent) }

    /// Whether a replica's Redis port may be reading its own copies.
    var includesPorts: Bool { hasPortSubscribers.load(ordering: .sequentiallyConsistent) }

    /// Whether a recent transaction keeps the replicas from reading their copies.
    var isPaused: Bool { state.withLock { ClusterClock.monotonicNow < $0.pausedUntil } }

    /// Returns whether a replica may be reading its own copy of a key.
    func includes(_ replica: PeerID, for hash: UInt64) -> Bool {
        guard !isEmpty else { return false }
        return state.withLock { $0.subscribers[replica]?.subscription.slots.contains(Slot(hash: hash)) ?? false }
    }

    /// Adds or extends a subscription. Every change that begins after this call is reported to the replica.
    /// - Returns: The subscription's slots.
    func subscribe(_ replica: PeerID, _ interest: ReplicaInterest, _ routing: Routing) -> SlotSet {
        let bit = coherence.registerReplica(replica)
        return state.withLock { state in
            let old = state.subscribers[replica]?.subscription
            var subscription = subscription(of: replica, copies: interest.copies, routing, replacing: old)
            subscription.extend(for: interest, now: ClusterClock.monotonicNow)
            state.subscribers[replica] = Subscriber(bit: bit, servesPort: interest.isForPort, subscription: subscription)
            publish(state)
            return subscription.slots
        }
    }

    private func publish(_ state: State) {
        hasSubscribers.store(!state.subscribers.isEmpty, ordering: .sequentiallyConsistent)
        hasPortSubscribers.store(state.subscribers.values.contains { $0.servesPort }, ordering: .sequentiallyConsistent)
    }

    private func subscription(
        of replica: PeerID,
        copies: Int,
        _ routing: Routing,
        replacing old: ReplicaSubscription?
    ) -> ReplicaSubscription {
        if let old, old.placement == routing.digest, old.copies == copies {
            return old
        }
        let placement = routing.placement
        let owned = placement.slots(ownedBy: routing.me)
        let index = placement.index(of: replica)
        let slots = SlotSet(owned.filter { placement.rank(of: index, in: $0) < min(copies, placement.ranks) })
        return ReplicaSubscription(placement: routing.digest, copies: copies, slots: slots)
    }

    /// Returns the checkpoint for a confirmation.
    /// - Parameter progress: `nil` if the replica must not read its copies now.
    func checkpoint(for replica: PeerID, toward latest: Checkpoint, _ progress: ReplicaSubscription.Progress?) -> Checkpoint {
        state.withLock { state in
            let isPaused = ClusterClock.monotonicNow < state.pausedUntil
            let checkpoint = state.subscribers.change(replica) { subscriber in
                if let progress, !isPaused {
                    subscriber.subscription.advance(toward: latest, progress)
                } else {
                    subscriber.subscription.suspend()
                }
                return subscriber.subscription.checkpoint
            }
            return checkpoint ?? .zero
        }
    }

    /// Sends an invalidation to the subscribers that store a key. The change itself must be tracked by the ``ReplicationTracker``.
    /// - Parameter notified: The sharer mask of the readers that have already been sent this invalidation.
    func changed(_ hash: UInt64, _ stamp: Stamp, except notified: UInt64) {
        let slot = Slot(hash: hash)
        state.withLock { state in
            for (replica, subscriber) in state.subscribers where subscriber.bit & notified == 0 {
                guard subscriber.subscription.slots.contains(slot) else { continue }
                coherence.sender.send(.key(hash: hash, below: stamp), to: replica)
            }
        }
    }

    /// Stops the replicas from reading their copies, because they would not wait for a transaction's lock. Call this before the transaction
    /// writes, and wait for the result.
    package func pause(until lockEnd: MonotonicTime) -> PendingReaders? {
        let isSubscribed = state.withLock { state in
            let wasPaused = ClusterClock.monotonicNow < state.pausedUntil
            state.pausedUntil = max(state.pausedUntil, lockEnd + Self.pauseAfterLock)
            guard !wasPaused else { return !state.subscribers.isEmpty }
            state.subscribers.updateAll { replica, subscriber in
                subscriber.subscription.suspend()
                coherence.sender.send(.slots(subscriber.subscription.slots), to: replica)
            }
            return !state.subscribers.isEmpty
        }
        return isSubscribed ? coherence.acknowledgements.request(.slots, waiting: .untilLeaseEnds) : nil
    }

    /// Forgets the subscriptions that have ended. Called every 100 ms.
    func tick() {
        guard !isEmpty else { return }
        let now = ClusterClock.monotonicNow
        state.withLock { state in
            state.subscribers.removeAll { replica, subscriber in
                subscriber.subscription.endsAt <= now || !coherence.sender.isReader(replica)
            }
            publish(state)
        }
    }
}

// MARK: Settled keys

extension ReplicaSubscribers {
    /// Returns whether no replica's Redis port can read an older value of a key than this peer has. Call this during or after the lookup,
    /// because a write could otherwise come in between.
    package func isSettled(_ hash: UInt64) -> Bool {
        guard includesPorts, coherence.sender.mayHaveUnacknowledged else { return true }
        let slot = Slot(hash: hash)
        return state.withLock { state in
            for (replica, subscriber) in state.subscribers where subscriber.subscription.slots.contains(slot) {
                if coherence.sender.mayUseOldValue(of: hash, underLeaseOf: replica) {
                    return false
                }
            }
            return true
        }
    }

    /// Returns what a read must wait for before it returns the key's value or a miss. Returns `nil` if the key is settled.
    package func settle(_ hash: UInt64) -> PendingReaders? {
        guard !isSettled(hash) else { return nil }
        return coherence.acknowledgements.request(.key(hash), waiting: .untilLeaseEnds)
    }

    /// Like ``settle(_:)``, for several keys.
    package func settle(all hashes: some Sequence<UInt64>) -> PendingReaders? {
        guard includesPorts, !hashes.allSatisfy(isSettled) else { return nil }
        return coherence.acknowledgements.request(.all, waiting: .untilLeaseEnds)
    }
}
