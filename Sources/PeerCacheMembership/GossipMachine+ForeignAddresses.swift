internal import PeerCacheCore

/// Backs off from addresses at which this process itself responds, or something that cannot join the cluster.
extension GossipMachine {
    private static let ownAddressesMax = 64
    /// The cooldown after clock skew is short, because a clock can be corrected at any moment.
    private static let clockSkewCooldown = Duration.seconds(5)

    /// Handles a dial that reached this process itself. Any other member that advertises the address may be gone, so that member is
    /// challenged. This peer stops dialling the address only temporarily, because a proxy may route the next dial to another process.
    mutating func handleSelfDial(at address: PeerAddress) {
        let needsRoom = !ownAddresses.contains(address) && ownAddresses.count >= Self.ownAddressesMax
        if needsRoom, let firstCooldownEnd = ownAddresses.values.min() {
            ownAddresses.removeAll { _, cooldownEnd in cooldownEnd <= firstCooldownEnd }
        }
        ownAddresses[address] = now + configuration.foreignCooldown
        seedsChanged = true
        challengeMembers(at: address, replacedBy: me.id)
    }

    /// Temporarily skips an address that does not belong to this cluster, and warns about it at most once per `warningEvery`.
    mutating func handleForeignAddress(at address: PeerAddress, reason: ForeignReason) {
        let cooldownEnd = now + cooldown(after: reason)
        seeds.change(address) { $0.dialAt = max($0.dialAt, cooldownEnd) }
        if reason == .cluster, configuration.expectsOtherClustersInDiscovery {
            return
        }

        if let known = foreignAddresses[address], isRecent(known.warnedAt, within: configuration.warningEvery) {
            foreignAddresses[address] = ForeignAddress(retryAt: cooldownEnd, warnedAt: known.warnedAt, reason: reason)
            return
        }

        if foreignAddresses.count >= configuration.candidatesMax {
            foreignAddresses.removeAll { _, entry in now - entry.warnedAt >= configuration.warningEvery }
        }
        // If the table is still full, this warning could not be recorded for rate limiting, so it is skipped.
        guard foreignAddresses.count < configuration.candidatesMax else { return }
        foreignAddresses[address] = ForeignAddress(retryAt: cooldownEnd, warnedAt: now, reason: reason)
        if reason == .clock {
            emit(.clockSkew(address))
        } else {
            emit(.foreignPeer(address, reason))
        }
    }

    /// Returns how long to skip a foreign address.
    func cooldown(after reason: ForeignReason) -> Duration {
        guard reason == .clock else { return configuration.foreignCooldown }
        return min(Self.clockSkewCooldown, configuration.foreignCooldown)
    }

    /// Backs off from all addresses of a member that closed its connection because of clock skew.
    mutating func handleClockSkewClose(by member: Member) {
        let cooldownEnd = now + cooldown(after: .clock)
        seeds.updateAll { _, seed in
            if seed.lastResponder == member.record.id {
                seed.dialAt = max(seed.dialAt, cooldownEnd)
            }
        }
        handleForeignAddress(at: member.record.address, reason: .clock)
    }

    /// After a rejection for clock skew, dials to the address are suspended because the handshake would fail again. Returns the end of the
    /// suspension, or `nil` if there is none. Other rejections do not suspend dials, because crash votes need them as evidence.
    func clockSkewCooldownEnd(of address: PeerAddress) -> Instant? {
        guard let entry = foreignAddresses[address], entry.reason == .clock, entry.retryAt > now else { return nil }
        return entry.retryAt
    }
}
