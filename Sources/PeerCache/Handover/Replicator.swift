internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport
internal import Synchronization

/// Drives the ``ReplicaMachine``, which decides which slots of primary-backup caches this peer holds. It passes the machine placements
/// and answers, and carries out its effects.
final class Replicator: Sendable {
    struct State: Sendable {
        var machine: ReplicaMachine
        /// The slots that the store has to keep for strict caches. The ``VoterDriver`` maintains this, and the order does not matter.
        var voterSlots: [QuorumScheme: SlotSet] = [:]
    }

    /// Inputs from event loops, which must not wait for the machine's lock.
    private struct Inbox {
        /// Replicas, and the slots of the writes that could not be sent to them. The order does not matter.
        var misses: [PeerID: SlotSet] = [:]
        var demanded = SlotSet()
        /// Calls that could not be started because too many tasks were running.
        var failedCalls: [ReplicaMachine.CallID] = []
        var isWakeUpScheduled = false
    }

    let state: Lock<State>
    /// The number of reads that are waiting for the source of a takeover.
    let forwardedReads = Atomic(0)
    private let inbox = Lock(Inbox())
    /// The ``SlotAvailability`` of each slot.
    private let availabilities = SlotBytes(SlotAvailability.owner.rawValue)
    /// One for each slot that the ``ReplicaMachine`` has a copy of. The store may hold other slots for strict caches.
    private let held = SlotBytes(0)

    init(me: PeerID, configuration: ReplicaConfiguration) {
        state = Lock(State(machine: ReplicaMachine(configuration, me: me)))
    }

    /// Takes no lock. Requests also need the lease, so they use ``LocalPeer/isServing(_:)`` instead.
    func availability(of slot: Slot) -> SlotAvailability { SlotAvailability(rawValue: availabilities[slot]) ?? .unavailable }

    /// Whether the primary-backup caches have a copy of the slot. Takes no lock.
    func holds(_ slot: Slot) -> Bool { held[slot] != 0 }

    func isComparable(_ slot: Slot, isVoting: Bool) -> Bool { state.withLock { $0.machine.isComparable(slot, isVoting: isVoting) } }

    /// The numbers of slots that have to be transferred, that are kept for a new owner, and in which a replica has missed a write.
    var counts: (unsettled: Int, owed: Int, dirty: Int) {
        state.withLock { state in
            markMisses(&state)
            return (state.machine.unsettledCount, state.machine.owedCount, state.machine.dirtyCount)
        }
    }

    /// Whether a replica has missed a write and has not been told yet.
    var hasUnreportedMisses: Bool {
        state.withLock { state in
            markMisses(&state)
            return state.machine.dirtyCount > 0
        }
    }

    /// Whether other peers still need something from this one. A leaving peer asks after every change, so it stops at the first such slot.
    var isNeededByOthers: Bool { hasUnreportedMisses || state.withLock { $0.machine.hasOwedSlots } }

    // MARK: Inputs from event loops

    /// Records that a write could not be sent to a replica.
    func missed(_ hash: UInt64, by replica: PeerID) { inbox.withLock { $0.misses[replica, default: SlotSet()].insert(Slot(hash: hash)) } }

    func missed(_ slots: SlotSet, by replica: PeerID) { inbox.withLock { $0.misses[replica, default: SlotSet()].formUnion(slots) } }

    /// Moves a slot that is being taken over to the front of the transfer queue, because a request is waiting for it.
    func demand(_ slot: Slot, _ core: LocalPeer) {
        inbox.withLock { $0.demanded.insert(slot) }
        wake(core)
    }

    /// Makes the machine handle the inbox and the lease now instead of at the next tick.
    func wake(_ core: LocalPeer) {
        guard !inbox.withLock({ exchange(&$0.isWakeUpScheduled, with: true) }) else { return }
        core.tasks.start { self.tick(core) }
    }

    private func markMisses(_ state: inout State) {
        for (replica, slots) in inbox.withLock({ exchange(&$0.misses, with: [:]) }) {
            for slot in slots.slots { state.machine.markDirty(slot, at: replica) }
        }
    }

    // MARK: Inputs

    /// Handles an input. Its effects on the store and on availability have been carried out when this returns.
    func handle(_ input: ReplicaMachine.Input, _ core: LocalPeer) { send(decide(input, core), core) }

    /// Like ``handle(_:_:)``, but returns the effects for the caller to pass to ``send(_:_:)``.
    func decide(_ input: ReplicaMachine.Input, _ core: LocalPeer) -> [ReplicaMachine.Effect] {
        let effects = state.withLock { state in
            markMisses(&state)
            var effects: [ReplicaMachine.Effect] = []
            core.lease.reportChanges { effects += step($0, &state, core) }
            return effects + step(input, &state, core)
        }
        core.changes.notify()
        return effects
    }

    /// Answers a report request.
    ///
    /// - Parameter deadline: The monotonic time in nanoseconds at which the asker gives up.
    /// - Returns: `nil` if the placements differ or the deadline has passed. On a busy machine, answering expired requests would leave no
    ///   time for the current ones.
    func answer(to slots: SlotSet, of asker: PeerID, placement: UInt64, until deadline: Int64, _ core: LocalPeer) -> ClaimAnswer? {
        var calls: [ReplicaMachine.Effect] = []
        defer { send(calls, core) }
        return state.withLock { state in
            guard state.machine.digest == placement, ClusterClock.monotonicNanoseconds < deadline else { return nil }
            markMisses(&state)
            core.lease.reportChanges { calls += step($0, &state, core) }
            var effects: [ReplicaMachine.Effect] = []
            let answer = state.machine.answer(to: slots, of: asker, isEmpty: core.store.isBlank, into: &effects)
            carryOut(effects, state, core)
            return answer
        }
    }

    /// Ticks until the task is cancelled.
    func run(_ core: LocalPeer) async {
        while !Task.isCancelled {
            tick(core)
            core.voters.tick(core)
            let isBusy = core.voters.isBusy || state.withLock { $0.machine.isBusy }
            try? await ClusterClock.sleep(for: isBusy ? .milliseconds(10) : ClusterClock.untilNextTick)
        }
    }

    private func tick(_ core: LocalPeer) {
        let (failedCalls, demanded) = inbox.withLock { inbox in
            inbox.isWakeUpScheduled = false
            return (exchange(&inbox.failedCalls, with: []), exchange(&inbox.demanded, with: SlotSet()))
        }
        for id in failedCalls { handle(.answered(id, .none), core) }
        handle(demanded.isEmpty ? .tick : .demand(demanded), core)
    }

    /// Empties the store and continues under a new peer id. No requests may be routed to this peer meanwhile.
    func startOver(as me: PeerID, _ core: LocalPeer) {
        state.withLock { state in
            state.machine.startOver(as: me)
            core.lease.startOver(as: me)
            for slot in Slot.all {
                core.store.forget(slot)
                held[slot] = 0
                availabilities[slot] = SlotAvailability.owner.rawValue
            }
        }
    }

    // MARK: Effects

    private func step(_ input: ReplicaMachine.Input, _ state: inout State, _ core: LocalPeer) -> [ReplicaMachine.Effect] {
        var effects: [ReplicaMachine.Effect] = []
        state.machine.handle(input, now: core.clock.now(), isEmpty: core.store.isBlank, into: &effects)
        carryOut(effects, state, core)
        return effects
    }

    private func carryOut(_ effects: [ReplicaMachine.Effect], _ state: State, _ core: LocalPeer) {
        if effects.isEmpty { return }
        let caches = core.caches.filter { $0.scheme == nil }.map { (index: $0.index, copies: $0.options.copies) }
        for effect in effects {
            switch effect {
            case .store(let slot, .forget):
                held[slot] = 0
                forget(slot, state, core) { $0.scheme == nil }
            case .store(let slot, let change):
                held[slot] = 1
                core.store.apply(change, to: slot, caches: caches)
            case .publish(let slot, let availability): availabilities[slot] = availability.rawValue
            case .call, .synchronize: break
            }
        }
    }

    /// Discards a slot's entries of some caches, and frees the slot if no machine has a copy of it any more.
    func forget(_ slot: Slot, _ state: State, _ core: LocalPeer, where isGone: (UntypedCache) -> Bool) {
        guard holds(slot) || state.voterSlots.values.contains(where: { $0.contains(slot) }) else {
            return core.store.forget(slot)
        }
        let gone = Set(core.caches.filter(isGone).map(\.index))  // Used only for lookups.
        if !gone.isEmpty { core.store.forget(slot) { gone.contains($0) } }
    }

    func send(_ effects: [ReplicaMachine.Effect], _ core: LocalPeer) {
        for effect in effects {
            switch effect {
            case .call(let id, let question, let other):
                let task = core.tasks.start { self.handle(.answered(id, await core.ask(question, of: other, call: id)), core) }
                if task == nil { inbox.withLock { $0.failedCalls.append(id) } }
            case .synchronize(let other): core.synchronize(with: other)
            case .store, .publish: break
            }
        }
    }
}

extension LocalPeer {
    func access(to hash: UInt64) -> SlotAccess { SlotAccess(replicator.availability(of: Slot(hash: hash)), holdsLease: lease.isHeld) }

    /// Whether this peer owns the key's slot, has all of it, and holds its lease.
    func isServing(_ hash: UInt64) -> Bool { access(to: hash).isServing }

    /// Like ``isServing(_:)``, with the shorter lease that applies to writes.
    func acceptsWrites(_ hash: UInt64) -> Bool {
        SlotAccess(replicator.availability(of: Slot(hash: hash)), holdsLease: lease.allowsWrites).isServing
    }

    /// Like ``isServing(_:)``, for a request that will be retried. If this peer is still taking the slot over, it fetches that slot next.
    func admitRequest(for hash: UInt64, _ routing: Routing) -> Bool {
        let admission = access(to: hash).admit(isOwner: routing.isOwned(hash))
        if admission == .takingOver { replicator.demand(Slot(hash: hash), self) }
        return admission == .admitted
    }
}

/// A byte for each slot, read without a lock.
final class SlotBytes: @unchecked Sendable {  // unchecked: the pointer never changes, and what it leads to is atomic
    private let bytes: UnsafeMutablePointer<Atomic<UInt8>>

    init(_ first: UInt8) {
        bytes = .allocate(capacity: Slot.count)
        for index in 0..<Slot.count { (bytes + index).initialize(to: Atomic(first)) }
    }

    deinit {
        bytes.deinitialize(count: Slot.count)
        bytes.deallocate()
    }

    subscript(_ slot: Slot) -> UInt8 {
        get { bytes[slot.index].load(ordering: .acquiring) }
        set { bytes[slot.index].store(newValue, ordering: .releasing) }
    }
}
