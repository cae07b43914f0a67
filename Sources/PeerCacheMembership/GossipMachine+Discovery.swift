internal import PeerCacheCore

/// Schedules discovery lookups and handles their results.
extension GossipMachine {
    /// The discovery interval at startup, until discovery lists the other peers.
    static let resolveEverySearching = Duration.seconds(1)
    /// How long the addresses of a stale result get to respond before the next lookup. Calls are waiting meanwhile, so this is short.
    private static let firstContactWait = Duration.milliseconds(250)

    mutating func resolve() {
        // A leaving peer keeps this timer running while it has a successor, because the successor may leave too.
        if usesDiscovery {
            effects.append(.resolve)
        }
        if isSeekingSuccessor {
            scheduleSeedRefresh()
        }
        resolveAt = now + random.jittered(resolvePeriod)
    }

    private var resolvePeriod: Duration {
        if stage == .leaving {
            return Self.resolveEveryLeaving
        }
        if !hadContact || !hasOtherPresentMember {
            return configuration.resolveEveryAlone
        }
        let hasUnknownSeeds = seeds.values.contains { !$0.isKnown }
        return hasUnknownSeeds ? configuration.resolveEveryPartial : configuration.resolveEvery
    }

    /// Handles a discovery result, which may be incomplete if `failed` is set. If it is empty, DNS may be down, so the old addresses stay.
    mutating func handleDiscoveryResult(_ addresses: [PeerAddress], failed: Bool) {
        // A late result needs the full search time too. Otherwise, this peer would serve before it has tried the addresses.
        let hasFirstAddresses = seeds.isEmpty && !addresses.isEmpty
        if isWaitingForDiscovery, !failed || hasFirstAddresses {
            searchEndsAt = now + configuration.searchTimeout
        }
        if !failed {
            hasDiscovered = true
        }
        // A fixed list is known even if some of its names cannot be resolved.
        listedAt = failed && configuration.fixedListLength == nil ? nil : now
        // Until a lookup has succeeded, a failure cancels an earlier "no such name" response. See `discoveryRespondedAt`.
        if !hasDiscovered {
            discoveryRespondedAt = nil
        } else if discoveryRespondedAt == nil {
            discoveryRespondedAt = now
        }

        updateSeeds(with: addresses)
        if !failed || !addresses.isEmpty {
            seeds.updateAll { _, seed in seed.isListed = !addresses.isEmpty }
        }
        if !mayBeUnlisted {
            hasBeenListed = true
        }
        if needsEarlyLookup, let due = resolveAt {
            let isFirstRetry = needsUncachedDiscovery && discoveryRespondedAt == now
            let delay = random.jittered(isFirstRetry ? Self.firstContactWait : Self.resolveEverySearching)
            resolveAt = min(due, now + delay)
        }
    }

    /// Whether this peer is starting up and still lacks a discovery result that it can rely on.
    private var needsEarlyLookup: Bool {
        guard hasDiscovered else { return now < searchEndsAt }
        // Do not use `bootstrapStatus` here, because it returns `.searching` instead of `.unlisted` while addresses are still being tried.
        return !hadContact && isProbablyUnlisted
    }

    /// Handles a lookup in which none of the names exist, which may mean that no other peer has started yet.
    mutating func handleUnknownHostNames() {
        // "No such name" counts as a response, although the lookup failed.
        let respondedAt = discoveryRespondedAt ?? now
        handleDiscoveryResult([], failed: true)
        discoveryRespondedAt = respondedAt
        seeds.updateAll { _, seed in seed.isListed = false }
    }

    private mutating func updateSeeds(with addresses: [PeerAddress]) {
        guard usesDiscovery else { return }
        let isReplaced = replaceSeeds(with: addresses)
        guard isReplaced else { return }
        refreshSeeds()
        dialSeeds()

        // The discovery interval is shorter while the result contains unknown addresses.
        let nextResolve = now + random.jittered(resolvePeriod)
        if let due = resolveAt, nextResolve < due {
            resolveAt = nextResolve
        }
    }
}
