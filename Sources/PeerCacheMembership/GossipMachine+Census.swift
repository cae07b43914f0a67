internal import PeerCacheCore

/// Matches the addresses that discovery lists to the members.
extension GossipMachine {
    /// The current census, or `nil` if discovery says nothing about this peer's group. O(members + addresses).
    package var census: Census? {
        guard !configuration.isObserver, !configuration.expectsOtherClustersInDiscovery else { return nil }
        let occupants = latestOccupants()
        var entries = listedSeeds.map { address, seed in
            Census.Entry(address, finding(at: address, seed, occupant: occupants[address]))
        }
        let unresolvedCount = max(0, (configuration.fixedListLength ?? 0) - entries.count)
        var listsMe = entries.contains { $0.finding == .member(me.id) }
        if !listsMe, !hasListedMe, !configuration.expectsOwnAddressInDiscovery {
            listsMe = !entries.isEmpty
            entries.append(Census.Entry(me.address, .member(me.id)))
        }
        var census = Census(entries: entries, listedAt: listedAt?.monotonic, listsMe: listsMe)
        census.isFixedList = configuration.fixedListLength != nil
        census.unresolvedCount = unresolvedCount
        return census
    }

    /// A name can list each instance once per IP version, and an instance need not listen on both.
    private var listedSeeds: [(PeerAddress, Seed)] {
        let listed = seeds.filter { _, seed in seed.isListed }
        let usesIPv6 = me.address.host.contains(":")
        let sameVersion = listed.filter { address, _ in address.host.contains(":") == usesIPv6 }
        return sameVersion.isEmpty ? listed : sameVersion
    }

    /// The result is used only for lookups.
    private func latestOccupants() -> [PeerAddress: Member] {
        Dictionary(members.values.map { ($0.record.address, $0) }, uniquingKeysWith: Self.later)
    }

    private static func later(_ first: Member, _ second: Member) -> Member {
        if first.status.isPresent != second.status.isPresent {
            return first.status.isPresent ? first : second
        }
        return first.record.started < second.record.started ? second : first
    }

    private func finding(at address: PeerAddress, _ seed: Seed, occupant: Member?) -> Census.Finding {
        var member = occupant
        if let responder = seed.lastResponder.flatMap({ members[$0] }) {
            member = Self.later(occupant ?? responder, responder)
        }
        if let member, member.status.isPresent {
            return member.status == .suspect ? .silent(member: member.record.id) : .member(member.record.id)
        }
        if ownAddresses.contains(address) {
            return .member(me.id)
        }
        if let member, member.cause == .silent {
            return .silent(member: member.record.id)
        }
        guard let failure = seed.failure else {
            return seed.isTried || member != nil ? .vacant : .unanswered
        }
        // A cached answer still lists a member that has exited. After that, a new instance may be running there.
        if member != nil, now.monotonic - failure.since.monotonic < Census.answerLifetime {
            return .vacant
        }
        return failure.cause == .timedOut ? .silent(member: nil) : .unanswered
    }
}
