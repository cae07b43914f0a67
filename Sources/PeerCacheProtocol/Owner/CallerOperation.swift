package import PeerCacheCore

/// Decides which peer a caller contacts, how long it waits, and when it gives up (`protocol.md, "Primary-backup caches"`).
///
/// Each operation on a primary-backup cache has one ``deadline``. Retries, redirects and placement changes never extend it. This is a pure
/// state machine.
package struct CallerOperation: Sendable {
    package enum Kind: Hashable, Sendable {
        /// - Parameter loads: Whether the caller can load the value itself.
        case read(loads: Bool)
        /// A write is sent again if its outcome is unknown.
        case write
        /// An update is not sent again if its outcome is unknown, because it could take effect twice.
        case update
    }

    package enum Step: Hashable, Sendable {
        /// Send the request to the key's owner, which may be this peer.
        case send(PeerID)
        /// Read from the replicas, because the owner is not responding.
        case readReplicas(of: PeerID)
        /// Wait for a new placement, or for a connection to the given peer.
        case wait(for: PeerID?, timeout: TimeSpan)
        /// Stop contacting other peers, and finish the read with this peer's own loader if it has one.
        case load
        case fail
    }

    package enum Event: Hashable, Sendable {
        case started
        /// The contacted peer does not own the key, or does not serve its slot yet. `hasSamePlacement` is true if it uses our placement.
        case refused(hasSamePlacement: Bool)
        /// The owner cannot serve the key, and neither waiting nor a replica would help.
        case notAuthoritative
        /// No response arrived. `mayHaveWritten` is true if the request could have changed the key.
        case unanswered(TransportFailure, mayHaveWritten: Bool = false)
        /// The request arrived after its deadline, according to the owner's clock. The response has updated this peer's clock.
        case tooLate
        /// Another write changed the key between an update's read and its write.
        case conflict
        /// No replica has the key. `wasOwnerConnected` is true if this peer was recently connected to the owner.
        case missedAtReplicas(wasOwnerConnected: Bool)
        /// A wait has ended. `wasSignalled` is false if it timed out.
        case waited(wasSignalled: Bool)
    }

    /// What the health of the cluster says about further attempts.
    package enum Outlook: Hashable, Sendable {
        /// No member is known to be sick, so a refusal is probably due to an ordinary handoff.
        case normal
        /// A member is not answering or has just returned, and the owner may be waiting for it.
        case otherMemberAvoided
        case ownerAvoided
        /// This peer or the key's owner has lost contact with the majority, so the call will not be served soon.
        case cutOff
    }

    package enum TransportFailure: Hashable, Sendable {
        /// There was no connection, so nothing was sent.
        case unreachable
        /// The connection closed before the response arrived.
        case closed
        case timedOut
    }

    /// The shortest timeout that an operation can have. A takeover needs a few round trips, so without this minimum a short
    /// `requestTimeout` would fail every call during a takeover.
    package static let minimumTimeout = TimeSpan.milliseconds(1_000)
    /// How long a call with a fallback waits for a connection or a takeover.
    package static let fallbackDelay = TimeSpan.milliseconds(150)
    /// The maximum number of unanswered attempts per write. There is a limit because the write itself may be crashing the owners.
    private static let unansweredWritesMax = 3
    /// The shortest delay before a refused request is retried. A takeover usually fetches the slot within one round trip.
    private static let takeoverBackoffMin = TimeSpan.milliseconds(2)
    /// The shortest delay before a retry that needs the member lists to converge, because a member has just joined or failed.
    package static let convergenceDelay = TimeSpan.milliseconds(20)
    private static let backoffMax = TimeSpan.milliseconds(50)
    /// Between these limits, the delay is the age of the operation divided by this number.
    private static let backoffDivisor = 4

    private let kind: Kind
    private let hasFallback: Bool
    private let startedAt: MonotonicTime
    package let deadline: MonotonicTime
    /// The time at which retries end, given the latest event and ``Outlook``. It is never after the deadline.
    private var retriesEnd: MonotonicTime
    /// The owner to which the latest request was sent.
    private var target: PeerID?
    /// The step that follows if the current wait times out. If it is `nil`, the owner is asked again.
    private var stepAfterTimeout: Step?
    private var lastFailure = TransportFailure.unreachable
    private var hasRetriedRead = false
    private var hasWaitedAfterMiss = false
    /// Whether an owner has already rejected an attempt as too late. Only the first such attempt is retried.
    private var wasTooLate = false
    private var unansweredWrites = 0

    /// Whether an earlier attempt may have taken effect.
    package var isAmbiguous: Bool { unansweredWrites > 0 }

    /// - Parameters:
    ///   - hasFallback: Whether the caller can do without the owner, for example by loading or counting locally.
    ///   - limit: The deadline of the call that this operation is part of.
    package init(_ kind: Kind, hasFallback: Bool = false, timeout: TimeSpan, now: MonotonicTime, limit: MonotonicTime = .distantFuture) {
        self.kind = kind
        self.hasFallback = hasFallback || kind == .read(loads: true)
        startedAt = now
        deadline = min(now + max(timeout, Self.minimumTimeout), limit)
        retriesEnd = deadline
    }

    /// - Parameter owner: The key's owner in the current placement.
    package mutating func next(after event: Event, owner: PeerID?, outlook: Outlook = .normal, now: MonotonicTime) -> Step {
        retriesEnd = min(deadline, startedAt + retryTime(after: event, outlook))
        let hasTime = now < retriesEnd
        switch event {
        case .started:
            return send(to: owner)
        case .notAuthoritative:
            return giveUp
        case .waited(let wasSignalled):
            if !wasSignalled, let stepAfterTimeout {
                return stepAfterTimeout
            }
            return hasTime ? send(to: owner) : giveUp
        case .refused(let hasSamePlacement):
            guard hasTime else { return giveUp }
            let backoffMin = hasSamePlacement ? Self.takeoverBackoffMin : Self.convergenceDelay
            let backoff = max((now - startedAt) / Self.backoffDivisor, backoffMin)
            return wait(for: nil, atMost: min(backoff, Self.backoffMax), now: now)
        case .conflict:
            return hasTime ? send(to: owner) : giveUp
        case .tooLate:
            // The response has updated this peer's clock, so one more attempt may succeed.
            let mayRetry = hasTime && !wasTooLate
            wasTooLate = true
            return mayRetry ? send(to: owner) : .fail
        case .unanswered(let failure, let mayHaveWritten):
            lastFailure = failure
            guard let target else { return giveUp }
            if case .read = kind {
                return nextAfterUnansweredRead(from: target, now: now)
            }
            if mayHaveWritten {
                unansweredWrites += 1
            }
            return nextAfterUnansweredWrite(to: target, now: now)
        case .missedAtReplicas(let wasOwnerConnected):
            if hasTime, owner != target {
                // The failover has already happened, so a wait for it would only time out.
                return send(to: owner)
            }
            guard wasOwnerConnected, !hasWaitedAfterMiss, hasTime else { return .load }
            hasWaitedAfterMiss = true
            return waitForOwnerAfterMiss(now: now)
        }
    }

    /// Returns how long after its start the operation may still be retried.
    private func retryTime(after event: Event, _ outlook: Outlook) -> TimeSpan {
        if outlook == .cutOff {
            return .zero
        }
        guard hasFallback else { return .max }
        switch (outlook, event) {
        case (.ownerAvoided, _):
            return .zero
        case (.otherMemberAvoided, _), (_, .unanswered), (_, .missedAtReplicas):
            return Self.fallbackDelay
        default:
            // A loader's result is as good as the owner's. The other fallbacks are less exact, so they are not used in a mere handoff.
            return kind == .read(loads: true) ? Self.fallbackDelay : .max
        }
    }

    private mutating func nextAfterUnansweredRead(from target: PeerID, now: MonotonicTime) -> Step {
        guard lastFailure != .timedOut, !hasRetriedRead, now < retriesEnd else { return .readReplicas(of: target) }
        hasRetriedRead = true
        // Retry the read once, because a new connection to the owner may already exist.
        return wait(for: target, atMost: .zero, now: now, otherwise: .readReplicas(of: target))
    }

    private mutating func nextAfterUnansweredWrite(to target: PeerID, now: MonotonicTime) -> Step {
        let attemptsMax = kind == .update ? 1 : Self.unansweredWritesMax
        guard now < retriesEnd, unansweredWrites < attemptsMax else { return .fail }
        // After a timeout the old connection may still be open, so wait only for a new placement.
        let reconnectingPeer = lastFailure == .timedOut ? nil : target
        return wait(for: reconnectingPeer, atMost: .max, now: now, otherwise: .fail)
    }

    /// Waiting is worthwhile. If the owner has just joined, it will connect soon. If it has just crashed, it will be replaced soon.
    private mutating func waitForOwnerAfterMiss(now: MonotonicTime) -> Step {
        guard lastFailure == .timedOut else {
            return wait(for: target, atMost: .max, now: now)
        }
        return hasFallback ? .load : wait(for: nil, atMost: .max, now: now, otherwise: .load)
    }

    private var giveUp: Step {
        if case .read = kind {
            .load
        } else {
            .fail
        }
    }

    private mutating func send(to owner: PeerID?) -> Step {
        guard let owner else { return giveUp }
        target = owner
        return .send(owner)
    }

    /// - Parameter otherwise: The step that follows if the wait times out. See ``stepAfterTimeout``.
    private mutating func wait(for peer: PeerID?, atMost timeout: TimeSpan, now: MonotonicTime, otherwise: Step? = nil) -> Step {
        stepAfterTimeout = otherwise
        return .wait(for: peer, timeout: min(timeout, retriesEnd - now))
    }
}
