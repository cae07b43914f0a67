internal import PeerCacheCore

extension GossipMachine {
    private static let duplicateCheckInterval = Duration.seconds(1)
    /// The discovery interval at startup, until discovery lists the other peers.
    static let resolveEverySearching = Duration.seconds(1)

    mutating func resolve() {
        effects.append(.resolve)
        resolveAt = now + random.jittered(resolvePeriod)
    }

    private var resolvePeriod: Duration {
        if !hadContact {
            return configuration.resolveEveryAlone
        }
        return seeds.values.contains { !$0.isKnown } ? configuration.resolveEveryPartial : configuration.resolveEvery
    }

    /// Handles a discovery result, which may be incomplete if `failed` is set. If it is empty, DNS may be down, so the old addresses stay.
    mutating func discovered(_ addresses: [PeerAddress], failed: Bool) {
        if !failed {
            hasDiscovered = true
        }
        if !hasDiscovered {
            discoveryRespondedAt = nil
        } else if discoveryRespondedAt == nil {
            discoveryRespondedAt = now
        }
        updateSeeds(at: addresses)
        // Do not use `bootstrapStatus` here, because it returns `.searching` instead of `.unlisted` while addresses are still being tried.
        let retriesSoon = hasDiscovered ? !hadContact && isProbablyUnlisted : now - joinedAt < configuration.searchTimeout
        if retriesSoon {
            resolveAt = resolveAt.map { min($0, now + random.jittered(Self.resolveEverySearching)) }
        }
    }

    /// Handles a lookup in which none of the names exist, which may mean that no other peer has started yet.
    mutating func handleUnknownHostNames() {
        let since = discoveryRespondedAt ?? now
        discovered([], failed: true)
        discoveryRespondedAt = since
    }

    private mutating func updateSeeds(at addresses: [PeerAddress]) {
        guard stage == .joined, !addresses.isEmpty else { return }
        var resolved = SortedMap<PeerAddress, Seed>()
        var dropped = 0
        for address in addresses where resolved[address] == nil && address.port > 0 && !address.host.isEmpty {
            guard resolved.count < configuration.candidatesMax else {
                dropped += 1
                continue
            }
            resolved[address] = seeds[address] ?? makeSeed(at: address)
        }
        if dropped > 0 {
            trace(.candidatesDropped(dropped))
        }
        guard !resolved.isEmpty else { return }
        seeds = resolved
        refreshSeeds()
        dialSeeds()
        // The discovery interval is shorter while the result contains unknown addresses.
        let nextResolve = now + random.jittered(resolvePeriod)
        if let due = resolveAt, nextResolve < due {
            resolveAt = nextResolve
        }
    }

    private func makeSeed(at address: PeerAddress) -> Seed {
        let rank = publicHash("\(me.id) \(address)")
        return Seed(dialAt: max(now, foreignAddresses[address]?.retryAt ?? now), backoff: configuration.backoffMin, rank: rank)
    }

    /// Marks the discovered addresses that belong to a present member or to this peer. O(members + candidates).
    mutating func refreshSeeds() {
        guard !seeds.isEmpty else { return }
        var usedAddresses = Set(ownAddresses.keys.filter { !canDial($0) })  // Never iterated, so its order cannot affect determinism.
        for member in members.values where member.status.isPresent {
            usedAddresses.insert(member.record.address)
        }
        seeds.updateAll { address, seed in
            seed.isKnown = usedAddresses.contains(address) || seed.lastResponder.flatMap { members[$0]?.status.isPresent } ?? false
        }
    }

    /// Handles a dial that reached this process itself. Any other member that advertises the address may be gone, so that member is
    /// challenged. This peer stops dialling the address only temporarily, because a proxy may route the next dial to another process.
    mutating func handleSelfDial(at address: PeerAddress) {
        if !ownAddresses.contains(address), ownAddresses.count >= Self.ownAddressesMax, let first = ownAddresses.values.min() {
            ownAddresses.removeAll { _, until in until <= first }
        }
        ownAddresses[address] = now + configuration.foreignCooldown
        seedsChanged = true
        challengeOtherMembers(me.id, at: address)
    }

    /// Handles a handshake with another process that has this peer's origin tag. Usually the two processes share the whole ID, because a
    /// machine was cloned or restored from a snapshot. The process with the newer member record must generate a new ID. If the records
    /// have the same clock reading, the process that dialled must generate the new ID.
    mutating func handleDuplicateIdentity(_ record: MemberRecord, on id: ConnectionID) {
        let isLater = record.hlc < me.hlc || record.hlc == me.hlc && !Self.isInbound(id)
        if isLater, stage == .idle || stage == .joined, shouldWarn(.duplicate) {
            emit(.duplicateIdentity)
        }
        effects.append(.close(id, .protocolError))
    }

    mutating func reportSuspectedDuplicate() {
        if shouldWarn(.duplicateSuspected) {
            emit(.duplicateSuspected)
        }
    }

    /// Dials a process that reportedly has this peer's origin tag, because only a handshake can prove a duplicate.
    mutating func verifyDuplicate(_ record: MemberRecord?) {
        reportSuspectedDuplicate()
        guard stage == .joined, let record, canVerifyDuplicate, dials.count < configuration.dialsMax, canDial(record.address)
        else { return }
        duplicateCheckedAt = now
        startDial(to: record.address, .duplicate, expecting: record.id, limit: configuration.dialTimeout)
    }

    var canVerifyDuplicate: Bool { duplicateCheckedAt.map { now - $0 >= Self.duplicateCheckInterval } ?? true }

    /// Temporarily skips an address that does not belong to this cluster, and warns about it at most once per `warningEvery`.
    mutating func handleForeignAddress(at address: PeerAddress, _ reason: ForeignReason) {
        let cooldownEnd = now + cooldown(after: reason)
        if let entry = seeds[address] {
            seeds[address]?.dialAt = max(entry.dialAt, cooldownEnd)
        }
        if reason == .cluster, configuration.expectsOtherClustersInDiscovery {
            return
        }
        if let known = foreignAddresses[address], now - known.warnedAt < configuration.warningEvery {
            foreignAddresses.change(address) {
                $0.retryAt = cooldownEnd
                $0.reason = reason
            }
            return
        }
        if foreignAddresses.count >= configuration.candidatesMax {
            foreignAddresses.removeAll { _, entry in now - entry.warnedAt >= configuration.warningEvery }
            // The table is still full, so this warning could not be recorded for rate limiting. Skip the warning.
            if foreignAddresses.count >= configuration.candidatesMax {
                return
            }
        }
        foreignAddresses[address] = ForeignAddress(retryAt: cooldownEnd, warnedAt: now, reason: reason)
        emit(reason == .clock ? .clockSkew(address) : .foreignPeer(address, reason))
    }

    /// Returns how long to skip a foreign address. The delay is shorter after clock skew, because a clock can be corrected at any moment.
    func cooldown(after reason: ForeignReason) -> Duration {
        reason == .clock ? min(.seconds(5), configuration.foreignCooldown) : configuration.foreignCooldown
    }

    mutating func handleClockSkewClose(by member: Member) {
        let cooldownEnd = now + cooldown(after: .clock)
        seeds.updateAll { _, seed in
            if seed.lastResponder == member.record.id {
                seed.dialAt = max(seed.dialAt, cooldownEnd)
            }
        }
        handleForeignAddress(at: member.record.address, .clock)
    }

    /// After a rejection for clock skew, dials to the address are suspended because the handshake would fail again. Returns the end of the
    /// suspension, or `nil` if there is none. Other rejections do not suspend dials, because crash votes need them as evidence.
    func clockSkewCooldownEnd(of address: PeerAddress) -> Instant? {
        guard let entry = foreignAddresses[address], entry.reason == .clock, entry.retryAt > now else { return nil }
        return entry.retryAt
    }
}
