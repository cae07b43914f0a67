internal import PeerCacheCore

extension GossipMachine {
    /// When a dial times out, the machine waits this much longer for the transport to report the result.
    private static let reportGrace = Duration.seconds(5)
    /// Probes and challenges stop dialling a member while this many dials to the member are in flight.
    private static let freshDialsInFlightMax = 7
    /// The maximum backoff between dials to a member. It is short because a member that fails a few dials is declared dead anyway.
    private static let memberBackoffMax = Duration.seconds(1)

    // MARK: Members

    /// Schedules a dial to the member after `wait`, unless an earlier one is already scheduled.
    mutating func dial(_ peer: PeerID, in wait: Duration) {
        let cooldownEnd = members[peer].flatMap { clockSkewCooldownEnd(of: $0.record.address) }
        let at = max(now + wait, cooldownEnd ?? now)
        let isScheduled = links.change(peer) { link in
            if let earlier = link.dialAt, earlier <= at {
                return false
            }
            link.dialAt = at
            return true
        }
        if isScheduled == true {
            timers.add(.dial(peer), at: at.nanoseconds)
        }
    }

    mutating func dialSoon(_ peer: PeerID) {
        if links.change(peer, { $0.dials == 0 && $0.dialAt == nil }) == true {
            dial(peer, in: .zero)
        }
    }

    mutating func dialIsDue(_ peer: PeerID) {
        guard let link = links[peer], let due = link.dialAt, due <= now else { return }
        links.change(peer) { $0.dialAt = nil }
        guard let address = addressToDial(peer) else { return }
        guard dials.count < configuration.dialsMax else {
            if !dialQueue.contains(peer) {
                dialQueue.append(peer)
            }
            return
        }
        startDial(to: address, .member(peer), expecting: peer, limit: configuration.dialTimeout)
    }

    /// Returns the member's address if a dial is both needed and currently allowed, or `nil` otherwise.
    private func addressToDial(_ peer: PeerID) -> PeerAddress? {
        guard stage == .joined || stage == .leaving, let link = links[peer], link.open.isEmpty, link.dials == 0,
            let member = members[peer], member.status.isPresent, canDial(member.record.address)
        else { return nil }
        return member.record.address
    }

    /// Opens an additional connection to the member, which replaces any stuck ones. A completed handshake shows that the member is alive.
    mutating func dialAdditional(_ peer: PeerID) {
        guard configuration.freshDialsMax > 0, let member = members[peer], let link = links[peer], canDial(member.record.address),
            link.dials < Self.freshDialsInFlightMax, dials.count < configuration.dialsMax
        else { return }
        startDial(to: member.record.address, .additional(peer), expecting: peer, limit: configuration.dialTimeout)
    }

    /// Returns `false` if a recent dial to the address reached this process itself, or reached a peer with a skewed clock. This peer may
    /// dial the address that it advertises, because that address may be wrong and really belong to another peer.
    func canDial(_ address: PeerAddress) -> Bool {
        (ownAddresses[address].map { $0 <= now } ?? true) && clockSkewCooldownEnd(of: address) == nil
    }

    mutating func startDial(to address: PeerAddress, _ target: Dial.Target, expecting peer: PeerID?, limit: Duration) {
        lastDialID += 1
        dials[lastDialID] = Dial(address: address, target: target, startedAt: now)
        if let member = target.member {
            links.change(member) { $0.dials += 1 }
        }
        schedule(limit + Self.reportGrace, .dialOverdue(lastDialID))
        effects.append(.dial(lastDialID, address, expecting: peer, limit: limit))
    }

    // MARK: Dial results

    /// Removes a finished dial, whatever its result, and starts the next queued one.
    mutating func endDial(_ id: ConnectionID, _ dial: Dial) {
        dials[id] = nil
        if let member = dial.target.member {
            links.change(member) { $0.dials = max(0, $0.dials - 1) }
        }
        seeds.change(dial.address) {
            $0.isDialling = false
            $0.isTried = true
        }
        while dials.count < configuration.dialsMax, !dialQueue.isEmpty {
            let next = dialQueue.removeFirst()
            // Skip members that have connected or departed while they were queued.
            if addressToDial(next) != nil {
                return self.dial(next, in: .zero)
            }
        }
    }

    mutating func recordSeedResponse(_ dial: Dial, answeredBy peer: PeerID) {
        seeds.change(dial.address) { seed in
            seed.lastResponder = peer
            seed.backoff = configuration.backoffMin
            seed.dialAt = now
            seedsChanged = true
        }
    }

    mutating func postponeSeedDial(_ dial: Dial?, atLeast pause: Duration) {
        guard let dial, let seed = seeds[dial.address] else { return }
        let jitter = random.duration(upTo: seed.backoff / 4)
        seeds.change(dial.address) { seed in
            seed.dialAt = now + max(pause, seed.backoff) + jitter
            seed.backoff = min(configuration.backoffMax, seed.backoff * 2)
        }
    }

    mutating func dialFailed(_ id: ConnectionID, _ outcome: ConnectionOutcome) {
        guard let dial = dials[id] else { return }
        endDial(id, dial)
        postponeSeedDial(dial, atLeast: .zero)
        var isRejection = false
        var cooldown: Duration?
        switch outcome {
        case .refused:
            isRejection = true
        case .foreign(.isSelf):
            handleSelfDial(at: dial.address)
            return dialSeeds()
        case .foreign(let reason):
            handleForeignAddress(at: dial.address, reason)
            isRejection = reason == .cluster || reason == .secret  // Other reasons do not suggest that the member is gone.
            cooldown = isRejection ? nil : self.cooldown(after: reason)
        default:
            break
        }
        switch dial.target {
        case .candidate:
            dialSeeds()
        case .deadMember, .duplicate:
            break
        case .dialBack(let peer):
            dialBackFailed(peer, dial.address)
        case .crashVote(let peer):
            if isRejection {
                recordRejectedDial(peer)
            }
        case .member(let peer), .additional(let peer):
            guard let link = links[peer], let member = members[peer] else { return }
            if isRejection {
                recordRejectedDial(peer)
            }
            guard case .member = dial.target, link.open.isEmpty, member.status.isPresent, keepsConnection(to: peer) else { return }
            let jitter = random.duration(upTo: link.backoff / 4)
            links.change(peer) { $0.backoff = min(configuration.backoffMax, Self.memberBackoffMax, $0.backoff * 2) }
            self.dial(peer, in: cooldown ?? link.backoff + jitter)
        }
    }

    // MARK: Discovered addresses

    private var candidateDials: Int { dials.values.count { $0.target == .candidate } }

    /// Dials each discovered address that is not yet matched to a member, if its dial is due. Schedules the next attempt. O(addresses).
    mutating func dialSeeds() {
        guard stage == .joined, !seeds.isEmpty else { return }
        var availableDials = min(configuration.candidateDialsMax - candidateDials, configuration.dialsMax - dials.count)
        while availableDials > 0, let address = nextSeed(), let seed = seeds[address], seed.dialAt <= now {
            availableDials -= 1
            seeds.change(address) { $0.isDialling = true }
            startDial(to: address, .candidate, expecting: nil, limit: configuration.dialTimeout)
        }
        if availableDials > 0, let address = nextSeed(), let seed = seeds[address] {
            scheduleSeedDials(at: seed.dialAt)
        }
        if let cooldownEnd = ownAddresses.values.filter({ $0 > now }).min() {
            scheduleSeedDials(at: cooldownEnd)
        }
    }

    private mutating func scheduleSeedDials(at time: Instant) {
        seedsAt = seedsAt.map { min($0, time) } ?? time
    }

    private func nextSeed() -> PeerAddress? {
        var best: (at: Instant, rank: UInt64, address: PeerAddress)?
        for (address, seed) in seeds where !seed.isKnown && !seed.isDialling && canDial(address) {
            let at = max(seed.dialAt, now)
            if let best, best.at < at || best.at == at && best.rank <= seed.rank {
                continue
            }
            best = (at, seed.rank, address)
        }
        return best?.address
    }
}
