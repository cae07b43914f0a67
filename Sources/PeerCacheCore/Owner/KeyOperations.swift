/// An operation on a key at its caller, in fast caches (`Protocol.md, "Fast caches"`): whom to ask, how long to wait, and when to give up. A pure
/// value, as ``OwnerRead`` and ``OwnerWrite`` are: it says what to do next, and the library and the simulator do it.
package struct CallerOperation: Sendable {
    package enum Kind: Hashable, Sendable {
        /// - Parameters:
        ///   - loads: the caller has a loader.
        ///   - isPatient: it waits for a new owner as long as a write does, as it fails without one.
        case read(loads: Bool, isPatient: Bool = false)
        /// Sent again if it is not known whether it was carried out.
        case write
        /// Not sent again then: it could take effect twice.
        case change
    }

    package enum Step: Hashable, Sendable {
        /// The key's owner, which may be this peer.
        case ask(PeerID)
        /// The other holders say what they hold, as the owner does not answer. Reads only.
        case askCopies(of: PeerID)
        /// For another placement than that of the last step, or for a connection to this peer as well.
        case wait(for: PeerID?, nanoseconds: Int64)
        /// Nobody else answers: this peer's loader does, if there is one. Reads only.
        case load
        case fail
    }

    package enum Event: Hashable, Sendable {
        case begins
        /// Whoever was asked does not own the key, or has not heard its former owners yet.
        /// - Parameter isAgreed: it has the same placement.
        case refused(isAgreed: Bool)
        /// - Parameter mayHaveWritten: the request was one that changes the key.
        case unanswered(Silence, mayHaveWritten: Bool = false)
        /// The owner read the request after its caller had given up, by its clock. Its answer has set this peer's clock right.
        case tooLate
        /// Another write came before this change.
        case overtaken
        /// This peer owns the key, and its former owners have not said in time what they have.
        case unsettled
        /// No other holder has the key.
        /// - Parameter isReached: there was a connection to the owner lately.
        case heldNowhere(isReached: Bool)
        /// - Parameter hasCome: what was waited for has.
        case waited(hasCome: Bool)
    }

    package enum Silence: Hashable, Sendable {
        /// There is no connection: nothing was sent.
        case unreachable
        /// The connection ended before the answer.
        case closed
        /// No answer came in time.
        case silent
    }

    private static let millisecond: Int64 = 1_000_000
    /// A read need not wait longer, as it can load.
    private static let readPatience = 600 * millisecond
    /// Most clusters replace a killed owner in this time.
    private static let replacedWithin = 300 * millisecond
    /// A new owner takes up to 600 ms to hear the former ones.
    private static let takeoverMin = 1_000 * millisecond
    /// Owners that get a write and do not answer: it may be the write that ends them.
    private static let unansweredMax = 3

    private let kind: Kind
    /// Nanoseconds that may still be spent on waiting, or on asking in vain.
    private var left: Int64
    private var asked: (owner: PeerID, at: Int64)?
    private var waiting: (since: Int64, atMost: Int64, inVain: Step?) = (0, 0, nil)
    private var silence = Silence.unreachable
    private var hasAskedAgain = false, hasWaited = false, wasTooLate = false
    /// Writes that were sent and not answered.
    private var unanswered = 0
    /// Whatever comes later, the write may have taken effect.
    package var isAmbiguous: Bool { unanswered > 0 }

    /// - Parameter patience: nanoseconds for which a write waits for an owner, all in all; at least a second.
    package init(_ kind: Kind, patience: Int64) {
        self.kind = kind
        left = if case .read(_, isPatient: false) = kind { Self.readPatience } else { max(patience, Self.takeoverMin) }
    }

    /// - Parameters:
    ///   - owner: of the key, by the placement of now.
    ///   - now: nanoseconds of a monotonic clock.
    package mutating func next(after event: Event, owner: PeerID?, now: Int64) -> Step {
        switch event {
        case .begins: return ask(owner, now)
        case .waited(let hasCome):
            left -= min(waiting.atMost, now - waiting.since)
            if !hasCome, let step = waiting.inVain { return step }
            // A new owner may need a moment to hear the former ones.
            if silence == .silent, waiting.inVain == .fail { left = max(left, Self.takeoverMin) }
            return ask(owner, now)
        case .refused(let isAgreed):
            // A refusal takes long if the owner has asked a former holder in vain.
            if isPatient { left -= now - (asked?.at ?? now) }
            // The other peer may have gone on without this one hearing of it.
            return left > 0 ? wait(for: nil, (isAgreed ? 5 : 20) * Self.millisecond, now) : giveUp
        case .overtaken, .unsettled:
            left -= now - (asked?.at ?? now)
            return left > 0 ? ask(owner, now) : giveUp
        case .tooLate:
            defer { wasTooLate = true }
            return wasTooLate ? .fail : ask(owner, now)
        case .unanswered(let silence, let mayHaveWritten):
            self.silence = silence
            guard let asked else { return giveUp }
            if case .read = kind {
                if silence == .silent || hasAskedAgain { return .askCopies(of: asked.owner) }
                hasAskedAgain = true
                // There may be another connection already.
                return wait(for: asked.owner, 0, now, inVain: .askCopies(of: asked.owner))
            }
            if mayHaveWritten { unanswered += 1 }
            guard left > 0, unanswered < (kind == .change ? 1 : Self.unansweredMax) else { return .fail }
            guard silence == .silent else { return wait(for: asked.owner, left, now, inVain: .fail) }
            left = max(0, left - (now - asked.at))
            return wait(for: nil, left, now, inVain: .fail)
        case .heldNowhere(let isReached):
            guard isReached, !hasWaited, left > 0 else { return .load }
            hasWaited = true
            // The owner is about to be connected, as it has just joined, or to be replaced, as it has just died: one of them should load, for everybody.
            if silence != .silent { return wait(for: asked?.owner, isPatient ? left : Self.replacedWithin, now) }
            // Other holders say nothing while they find out who owns the key now. A loader need not wait for that.
            return kind == .read(loads: true) ? .load : wait(for: nil, Self.replacedWithin, now, inVain: .load)
        }
    }

    private var isPatient: Bool { if case .read(_, let isPatient) = kind { isPatient } else { false } }

    private var giveUp: Step { if case .read = kind { .load } else { .fail } }

    private mutating func ask(_ owner: PeerID?, _ now: Int64) -> Step {
        guard let owner else { return giveUp }
        asked = (owner, now)
        return .ask(owner)
    }

    /// - Parameter inVain: what to do if it does not come; nil: ask again.
    private mutating func wait(for other: PeerID?, _ nanoseconds: Int64, _ now: Int64, inVain: Step? = nil) -> Step {
        waiting = (now, min(left, nanoseconds), inVain)
        return .wait(for: other, nanoseconds: waiting.atMost)
    }
}

/// A read at the key's owner, in fast caches (`Protocol.md, "At the owner"`). A pure value: it says what to do next, and the library and the
/// simulator do it. A step that finds a value ends the read; one that finds none leads to the next.
package struct OwnerRead: Sendable {
    package enum Step: Hashable, Sendable {
        /// Another peer owns the key, or the former owners have not been heard: the caller asks again.
        case refuse
        /// Look into the own store.
        case lookUp
        /// Ask the former holders: the slot is still being fetched from them.
        case gather
        case load
        /// The key has no value.
        case absent
    }

    private let isOwner: Bool
    private let serving: Serving
    private let hasLoader: Bool
    private var last: Step?

    package init(isOwner: Bool, serving: Serving, hasLoader: Bool) {
        (self.isOwner, self.serving, self.hasLoader) = (isOwner, serving, hasLoader)
    }

    package mutating func next() -> Step {
        let step: Step =
            switch last {
            case nil where !isOwner || serving == .claiming: .refuse
            // Others have owned the slot meanwhile, or have heard more of its last owner: what is held may be outdated.
            case nil where serving == .doubtful || serving == .orphaned: .gather
            case nil: .lookUp
            case .lookUp where serving == .warming: .gather
            case .lookUp, .gather: hasLoader ? .load : .absent
            case .refuse, .load, .absent: .absent
            }
        last = step
        return step
    }
}

/// A write at the key's owner, in fast caches (`Protocol.md, "At the owner"`): the counterpart of ``QuorumWrite`` in strict ones. A pure value:
/// it says what to do next, and the library and the simulator do it.
package struct OwnerWrite: Sendable {
    package enum Step: Hashable, Sendable {
        /// Another peer owns the key, or the former owners have not been heard: nothing was written for good, and the caller asks again.
        case refuse
        /// Store the content under a new stamp above the key's guard, and go on with ``next(after:isOwner:others:)``.
        case store
        /// It is stored. Send it to the other holders, and answer the caller when so many have confirmed it. If they do not, the write has
        /// failed where that is required.
        case copy(confirmations: Int, isRequired: Bool)
        /// What is held is newer, or the data source has given it a higher version.
        case superseded
        /// The caller has given up: the write got no stamp.
        case tooLate
        /// A change: another write came between the look at the key and this one, so it got no stamp.
        case overtaken
        /// A change: it is stored, and the next owner may have it or not. Asked again, it could take effect twice.
        case unsure
    }

    private let ackedBy: Int
    private let isCallerHere: Bool
    /// Of a change: the key's guard when the caller looked at it.
    private let seen: Stamp?
    /// Of a removal of what is older than a write that a crashed owner has confirmed.
    private let written: Stamp?
    private var isOvertaken = false, isDone = false

    /// - Parameters:
    ///   - ackedBy: holders that must have the write, the owner among them.
    ///   - isCallerHere: the caller lives in the owner's process.
    ///   - seen: the key's guard that a change was decided on; nil: an ordinary write.
    package init(ackedBy: Int, isCallerHere: Bool, seen: Stamp? = nil) {
        (self.ackedBy, self.isCallerHere, self.seen, written) = (ackedBy, isCallerHere, seen, nil)
    }

    /// A caller tells the next owner of a write that the last one has confirmed: what is older goes.
    package init(removingOlderThan written: Stamp) { (ackedBy, isCallerHere, seen, self.written) = (1, false, nil, written) }

    package func first(isOwner: Bool, serving: Serving) -> Step { isOwner && serving != .claiming ? .store : .refuse }

    /// The stamp of the write; nil: it gets none. To be called where nothing comes between this and the storing.
    /// - Parameter mint: gives a new stamp above the key's guard; nil: nobody waits for the write any more.
    package mutating func stamp(above guardStamp: Stamp, mint: (Stamp) -> Stamp?) -> Stamp? {
        if let written {
            // Just below the write: another holder may have it, and a new stamp would remove it there.
            isDone = guardStamp >= written.predecessor
            return isDone ? nil : written.predecessor
        }
        isOvertaken = seen.map { $0 != guardStamp } ?? false
        return isOvertaken ? nil : mint(guardStamp)
    }

    /// - Parameters:
    ///   - isOwner: whether this peer still owns the key, asked after the content was stored. A new owner asks this one for what it has, and has
    ///     missed what was stored since.
    ///   - others: the other holders.
    package func next(after result: WriteResult, isOwner: Bool, others: Int) -> Step {
        switch result {
        case .refused: return isDone ? .superseded : isOvertaken ? .overtaken : .tooLate
        case .notHolder: return .refuse
        case .superseded where isOwner: return .superseded
        case .stored, .forgotten, .superseded:
            guard isOwner else { return seen == nil || result == .superseded ? .refuse : .unsure }
            let required = min(ackedBy - 1, others)
            if required > 0 { return .copy(confirmations: required, isRequired: true) }
            // One crash would take the write and the caller's journal, which tells the next owner of it.
            return .copy(confirmations: isCallerHere ? min(1, others) : 0, isRequired: false)
        }
    }
}

/// What the former holders of a key say of it while its new owner fetches the slot. What one of them removed or dropped counts against what
/// another still holds.
package struct FormerCopies<Value: Sendable>: Sendable {
    private var best: (version: UInt64, stamp: Stamp, value: Value)?
    private var dropped: Stamp

    /// - Parameter known: the guard of the key here.
    package init(known: Stamp) { dropped = known }

    /// - Parameter version: of the data source; 0: the cache has none.
    package mutating func add(_ value: Value, stamp: Stamp, version: UInt64 = 0) {
        if let best, (best.version, best.stamp) >= (version, stamp) { return }
        best = (version, stamp, value)
    }

    /// A holder has nothing of the key, and dropped or removed it at this stamp.
    package mutating func add(droppedAt stamp: Stamp) { dropped = max(dropped, stamp) }

    /// Whether a value with this stamp may outlive the fetching of its slot: nobody has dropped anything newer.
    package func mayStay(_ stamp: Stamp) -> Bool { stamp >= dropped }

    /// What the new owner takes in; nil: nothing that is known to be the latest.
    package var latest: (value: Value, stamp: Stamp)? {
        guard let best, mayStay(best.stamp) else { return nil }
        return (best.value, best.stamp)
    }
}
