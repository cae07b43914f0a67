import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol

/// Drives each peer's ``OwnershipLease``, as the library's `LeaseKeeper` does.
extension SimulatedReplicas {
    /// As in the library, the lease is shorter than ``failureDetection``.
    static let leaseDuration = Duration.milliseconds(600)
    static let writeLeaseDuration = Duration.milliseconds(400)
    /// The time in nanoseconds until an unresponsive member is declared dead.
    static let failureDetection: Int64 = 700_000_000
    private static let renewalInterval: Int64 = 100_000_000

    func holdsLease(_ index: Int, forWrite: Bool = false) -> Bool {
        let end = forWrite ? peers[index].lease.writableUntil : peers[index].lease.validUntil
        return now < end || scenario.mutant == .ignoresLease && peers[index].lease.generation > 0
    }

    /// How long the minority side of a partition waits before it serves again. In scenarios with sessions, the partition heals long before
    /// this timeout expires.
    var isolationTimeout: Duration {
        scenario.mutant == .minorityContinues ? .zero : scenario.sessions > 0 ? .seconds(60) : .milliseconds(800)
    }

    mutating func updateLease(_ index: Int, _ update: (inout OwnershipLease, _ now: Int64) -> Void) {
        update(&peers[index].lease, now)
        guard let change = peers[index].lease.pendingChange else { return }
        trace?("\(now / 1_000_000) the lease of peer \(index) is \(peers[index].lease.status)")
        if peers[index].lease.status == .lapsed {
            statistics.leaseExpiries += 1
        }
        if scenario.mutant != .ignoresLease || peers[index].lease.generation == 1 {
            for input in change.inputs {
                step(index, input)
            }
        }
        peers[index].lease.acknowledge(change)
    }

    mutating func sendRenewals(_ index: Int) {
        guard now >= peers[index].nextRenewal else { return }
        peers[index].nextRenewal = now + Self.renewalInterval
        updateLease(index) { $0.tick(now: $1) }
        for voter in peers[index].lease.voters {
            if let other = peers.firstIndex(where: { $0.id == voter }) {
                send(index, other, .renew(sentAt: now))
            }
        }
    }

    /// Returns the record of `other` that gossip would have delivered to the peer at `index`.
    func member(_ other: Int, at index: Int) -> Member? {
        guard peers[index].known.contains(other) else { return nil }
        let table = tables[peers[index].version]
        let record = MemberRecord(id: peers[other].id, address: PeerAddress(host: "simulated", port: 1))
        if table.present.contains(other) {
            return Member(record, status: table.placed.contains(other) ? .alive : .leaving)
        }
        if !peers[other].isAlive, !peers[other].hasCrashed {
            return Member(record, status: .left)
        }
        return Member(record, status: .dead, cause: peers[other].hasCrashed ? .crashed : .silent)
    }

    mutating func updateLeaseMembers(_ index: Int, _ table: Table) {
        peers[index].known.formUnion(table.present)
        if !table.isIsolated {
            peers[index].isSearching = false
        }
        let members = peers[index].known.compactMap { member($0, at: index) }.sorted { $0.record.id < $1.record.id }
        let view = MembershipView(me: peers[index].id, members: members, version: 0, digest: 0)
        let joins = !peers[index].isSearching || scenario.mutant == .servesWhileSearching
        updateLease(index) { lease, now in
            lease.update(view, now: now)
            if joins {
                lease.join(now: now)
            }
        }
    }
}
