internal import PeerCacheCore

/// Schedules and starts dials to members, and handles the dials that fail.
extension GossipMachine {
    /// When a dial times out, the machine waits this much longer for the transport to report the result.
    static let reportGrace = Duration.seconds(5)
    /// The maximum backoff between dials to a member. It is short because a member that fails a few dials is declared dead anyway.
    private static let memberBackoffMax = Duration.seconds(1)

    /// Whether another dial may start without exceeding `dialsMax`.
    var hasDialCapacity: Bool { dials.count < configuration.dialsMax }

    // MARK: Members

    /// Schedules a dial to the member after `wait`, unless an earlier one is already scheduled.
    mutating func dial(_ peer: PeerID, in wait: Duration) {
        guard links.contains(peer) else { return }
        var dialAt = max(now + wait, now)
        if let address = members[peer]?.record.address, let cooldownEnd = clockSkewCooldownEnd(of: address) {
            dialAt = max(dialAt, cooldownEnd)
        }
        if let scheduled = links[peer]?.dialAt, scheduled <= dialAt {
            return
        }
        links.change(peer) { $0.dialAt = dialAt }
        schedule(.dial(peer), at: dialAt)
    }

    /// Schedules an immediate dial to the member, unless a dial is already scheduled or in flight.
    mutating func dialSoon(_ peer: PeerID) {
        guard let link = links[peer], link.dialCount == 0, link.dialAt == nil else { return }
        dial(peer, in: .zero)
    }

    mutating func dialIsDue(_ peer: PeerID) {
        // Timers cannot be cancelled, so this one may belong to a dial that has been rescheduled or is no longer needed.
        guard isDue(links[peer]?.dialAt) else { return }
        links.change(peer) { $0.dialAt = nil }
        guard let address = addressToDial(peer) else { return }
        guard hasDialCapacity else {
            if !dialQueue.contains(peer) {
                dialQueue.append(peer)
            }
            return
        }
        startDial(to: address, for: .member(peer), expecting: peer, limit: configuration.dialTimeout)
    }

    /// Returns the member's address if a dial is both needed and currently allowed, or `nil` otherwise.
    private func addressToDial(_ peer: PeerID) -> PeerAddress? {
        guard stage == .joined || stage == .leaving else { return nil }
        guard let link = links[peer], link.open.isEmpty, link.dialCount == 0 else { return nil }
        guard let member = presentMember(peer), canDial(member.record.address) else { return nil }
        return member.record.address
    }

    /// Opens an additional connection to the member, which replaces any stuck ones. A completed handshake shows that the member is alive.
    mutating func dialAdditional(_ peer: PeerID) {
        guard configuration.freshDialsMax > 0, hasDialCapacity else { return }
        guard let link = links[peer], link.dialCount < Link.freshDialsInFlightMax else { return }
        guard let member = members[peer], canDial(member.record.address) else { return }
        startDial(to: member.record.address, for: .additional(peer), expecting: peer, limit: configuration.dialTimeout)
    }

    /// Returns `false` if a recent dial to the address reached this process itself, or reached a peer with a skewed clock. This peer may
    /// dial the address that it advertises, because that address may be wrong and really belong to another peer.
    func canDial(_ address: PeerAddress) -> Bool {
        if let cooldownEnd = ownAddresses[address], now < cooldownEnd {
            return false
        }
        return clockSkewCooldownEnd(of: address) == nil
    }

    mutating func startDial(to address: PeerAddress, for target: Dial.Target, expecting peer: PeerID?, limit: Duration) {
        lastDialID += 1
        dials[lastDialID] = Dial(address: address, target: target, startedAt: now)
        if let member = target.member {
            links.change(member) { $0.dialCount += 1 }
        }
        schedule(.dialOverdue(lastDialID), after: limit + Self.reportGrace)
        effects.append(.dial(lastDialID, address, expecting: peer, limit: limit))
    }

    // MARK: Dial results

    /// Removes a finished dial, whatever its result, and starts the next queued one.
    mutating func endDial(_ dial: Dial, id: ConnectionID) {
        dials[id] = nil
        if let member = dial.target.member {
            links.change(member) { $0.dialCount = max(0, $0.dialCount - 1) }
        }
        seeds.change(dial.address) { seed in
            seed.isDialling = false
            seed.isTried = true
        }
        startQueuedDial()
    }

    private mutating func startQueuedDial() {
        while hasDialCapacity, !dialQueue.isEmpty {
            let next = dialQueue.removeFirst()
            // Skip members that have connected or departed while they were queued.
            if addressToDial(next) != nil {
                dial(next, in: .zero)
                return
            }
        }
    }

    mutating func handleFailedDial(_ id: ConnectionID, outcome: ConnectionOutcome) {
        guard let dial = dials[id] else { return }
        endDial(dial, id: id)
        if case .tunnel(let peer, let otherRelays) = dial.target {
            // The outcome may come from the relay, so it says nothing about the member or its address.
            self.dial(peer, throughOneOf: otherRelays, ifSilentSince: dial.startedAt)
            return
        }
        postponeSeedDial(dial, atLeast: .zero)
        recordSeedFailure(at: dial.address, outcome: outcome)
        if outcome == .foreign(.isSelf) {
            handleSelfDial(at: dial.address)
            dialSeeds()
            return
        }
        if case .foreign(let reason) = outcome {
            handleForeignAddress(at: dial.address, reason: reason)
        }

        switch dial.target {
        case .candidate:
            dialSeeds()
        case .additional, .deadMember, .duplicate:
            break
        case .tunnel, .tunnelReplacement:
            break
        case .dialBack(let peer):
            handleFailedDialBack(to: peer, at: dial.address)
        case .crashVote(let peer):
            if outcome.isRejection {
                recordRejectedDial(peer)
            }
        case .member(let peer):
            handleFailedMemberDial(to: peer, outcome: outcome)
        }
    }

    /// Schedules another attempt, with exponential backoff, if this peer still needs a connection to the member.
    private mutating func handleFailedMemberDial(to peer: PeerID, outcome: ConnectionOutcome) {
        guard let link = links[peer], let member = members[peer] else { return }
        if outcome.isRejection {
            recordRejectedDial(peer)
        }
        guard link.open.isEmpty, member.status.isPresent, keepsConnection(to: peer) else { return }
        if outcome == .timedOut {
            checkLink(to: peer)
        }

        let jitter = jitter(forBackoff: link.backoff)
        let backoffMax = min(configuration.backoffMax, Self.memberBackoffMax)
        links.change(peer) { $0.backoff = min(backoffMax, $0.backoff * 2) }
        // A rejection may mean a crash, so it is retried soon. Any other foreign response is left alone for its cooldown.
        if case .foreign(let reason) = outcome, !outcome.isRejection {
            dial(peer, in: cooldown(after: reason))
        } else {
            dial(peer, in: link.backoff + jitter)
        }
    }

    /// Draws a delay of up to a quarter of the backoff, so that peers do not retry in step.
    mutating func jitter(forBackoff backoff: Duration) -> Duration {
        random.duration(upTo: backoff / 4)
    }
}

extension GossipMachine.ConnectionOutcome {
    /// Whether a dial with this outcome is evidence that the member's process is gone.
    fileprivate var isRejection: Bool {
        switch self {
        case .refused, .foreign(.cluster), .foreign(.secret):
            true
        default:
            false
        }
    }
}
