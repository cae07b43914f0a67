internal import PeerCacheCore

/// Dials the seeds, which are the addresses that discovery returned, until each of them is matched to a member.
extension GossipMachine {
    /// Matching seeds to members takes a pass over both, so changes are collected for a while. Long lists wait longer.
    private static let refreshDelay = Duration.milliseconds(50)
    private static let longListRefreshDelay = Duration.milliseconds(500)
    private static let shortSeedListMax = 64
    private static let staleCandidateDialsMax = 16

    // MARK: Matching seeds to members

    /// Replaces the seeds with these addresses, and keeps the dial state of those that were already known. Returns `false`, and keeps the
    /// old seeds, if none of the addresses is usable.
    mutating func replaceSeeds(with addresses: [PeerAddress]) -> Bool {
        var newSeeds = SortedMap<PeerAddress, Seed>()
        var droppedCount = 0
        for address in addresses {
            let isValid = address.port > 0 && !address.host.isEmpty
            guard isValid, !newSeeds.contains(address) else { continue }
            if newSeeds.count < configuration.candidatesMax {
                var seed = seeds[address] ?? makeSeed(at: address)
                seed.failure?.isRelisted = true
                newSeeds[address] = seed
            } else {
                droppedCount += 1
            }
        }
        if droppedCount > 0 {
            trace(.candidatesDropped(droppedCount))
        }

        guard !newSeeds.isEmpty else { return false }
        seeds = newSeeds
        return true
    }

    private func makeSeed(at address: PeerAddress) -> Seed {
        let cooldownEnd = foreignAddresses[address]?.retryAt ?? now
        let rank = publicHash("\(me.id) \(address)")
        let isNew = !seeds.isEmpty || stage == .leaving
        return Seed(dialAt: max(now, cooldownEnd), backoff: configuration.backoffMin, rank: rank, isNew: isNew)
    }

    mutating func scheduleSeedRefresh() {
        guard seedsAt == nil, usesDiscovery, !seeds.isEmpty else { return }
        let delay = seeds.count <= Self.shortSeedListMax ? Self.refreshDelay : Self.longListRefreshDelay
        seedsAt = now + delay
    }

    /// Marks the discovered addresses that belong to a present member or to this peer. O(members + candidates).
    mutating func refreshSeeds() {
        guard !seeds.isEmpty else { return }
        hasListedMe = hasListedMe || seeds.contains(me.address) || ownAddresses.keys.contains(where: seeds.contains)
        var usedAddresses = presentAddresses()
        for address in ownAddresses.keys where !canDial(address) {
            usedAddresses.insert(address)
        }
        seeds.updateAll { address, seed in
            seed.isKnown = usedAddresses.contains(address)
            if let responder = seed.lastResponder, members[responder]?.status.isPresent == true {
                seed.isKnown = true
            }
            if seed.isKnown {
                seed.failure = nil
                seed.isNew = false
            }
        }
    }

    // MARK: Dialling

    /// Dials each discovered address that is not yet matched to a member, if its dial is due. Schedules the next attempt. O(addresses).
    mutating func dialSeeds() {
        guard usesDiscovery, !seeds.isEmpty else { return }
        let candidateDials = dials.values.count { $0.target == .candidate }
        var availableDials = min(candidateDialsMax - candidateDials, configuration.dialsMax - dials.count)

        while availableDials > 0, let (address, seed) = nextSeed() {
            guard seed.dialAt <= now else {
                scheduleSeedDials(at: seed.dialAt)
                break
            }
            availableDials -= 1
            seeds.change(address) { $0.isDialling = true }
            startDial(to: address, for: .candidate, expecting: nil, limit: configuration.dialTimeout)
        }

        let cooldownEnds = ownAddresses.values.filter { $0 > now }
        if let firstCooldownEnd = cooldownEnds.min() {
            scheduleSeedDials(at: firstCooldownEnd)
        }
    }

    /// Dials to the addresses of a stale result run into their timeout, and must not hold up the dials to current addresses.
    private var candidateDialsMax: Int {
        needsUncachedDiscovery ? max(configuration.candidateDialsMax, Self.staleCandidateDialsMax) : configuration.candidateDialsMax
    }

    private mutating func scheduleSeedDials(at time: Instant) {
        if let seedsAt, seedsAt <= time {
            return
        }
        seedsAt = time
    }

    /// Returns the seed that should be dialled next, even if its dial is not due yet.
    private func nextSeed() -> (address: PeerAddress, seed: Seed)? {
        var best: (address: PeerAddress, seed: Seed)?
        for (address, seed) in seeds {
            guard !seed.isKnown, !seed.isDialling, canDial(address) else { continue }
            if let best, !isDialled(seed, before: best.seed) {
                continue
            }
            best = (address, seed)
        }
        return best
    }

    /// Orders seeds by the time of their next dial, and then by rank. All seeds that are due count as equally early.
    private func isDialled(_ seed: Seed, before other: Seed) -> Bool {
        let dialAt = max(seed.dialAt, now)
        let otherDialAt = max(other.dialAt, now)
        if dialAt != otherDialAt {
            return dialAt < otherDialAt
        }
        return seed.rank < other.rank
    }

    // MARK: Dial results

    mutating func recordSeedResponse(_ dial: Dial, answeredBy peer: PeerID) {
        guard var seed = seeds[dial.address] else { return }
        seed.lastResponder = peer
        seed.failure = nil
        seed.backoff = configuration.backoffMin
        seed.dialAt = now
        seeds[dial.address] = seed
        seedsChanged = true
    }

    /// Backs off from the dial's address if it is a seed.
    mutating func postponeSeedDial(_ dial: Dial, atLeast pause: Duration) {
        guard var seed = seeds[dial.address] else { return }
        if stage == .leaving {
            seed.backoff = min(seed.backoff, Self.successorDialInterval)
        }
        let jitter = jitter(forBackoff: seed.backoff)
        seed.dialAt = now + max(pause, seed.backoff) + jitter
        seed.backoff = min(configuration.backoffMax, seed.backoff * 2)
        seeds[dial.address] = seed
    }
}
