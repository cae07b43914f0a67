internal import PeerCacheCore

/// Chooses each member's watchers, which are the peers that stay connected to the member and vote on whether it has crashed. A member is
/// watched by its successors in ID order, so a join or a death changes the watchers of only a few members.
enum WatchSets {
    /// The number of successors that are considered as watchers. It leaves room to choose watchers on different hosts and zones.
    static let window = 64

    /// Returns the indices of up to `count` watchers for `members[index]`, nearest first. `members` must be in ID order. O(window).
    /// In a small cluster, all other members are watchers. In a larger one, at most half of the watchers are on any one host or in any one
    /// zone. That limit is exceeded only if the next `window` members do not include enough other candidates.
    static func watchers(of index: Int, among members: [MemberRecord], count: Int) -> [Int] {
        let others = members.count - 1
        guard others > count else {
            return (1..<max(1, members.count)).map { (index + $0) % members.count }
        }
        var chosen: [Int] = []
        var skipped: [Int] = []
        let half = count / 2
        for step in 1...min(window, others) {
            if chosen.count == count {
                break
            }
            let candidate = (index + step) % members.count
            let record = members[candidate]
            let sameHost = chosen.count { members[$0].address.host == record.address.host }
            let sameZone = record.zone.isEmpty ? 0 : chosen.count { members[$0].zone == record.zone }
            if sameHost >= half || sameZone >= half {
                skipped.append(candidate)
            } else {
                chosen.append(candidate)
            }
        }
        chosen += skipped.prefix(count - chosen.count)
        return chosen
    }
}

extension GossipMachine {
    private var placedRecords: [MemberRecord] { members.values.compactMap { $0.status.isPlaced ? $0.record : nil } }

    /// Returns the members that may vote on whether `peer` has crashed. `peer` itself need not be part of the placement. O(members).
    func watchers(of peer: PeerID) -> [PeerID] {
        guard let subject = members[peer] else { return [] }
        var records = placedRecords
        let index = records.firstIndex { $0.id >= peer } ?? records.count
        if index == records.count || records[index].id != peer {
            records.insert(subject.record, at: index)
        }
        return WatchSets.watchers(of: index, among: records, count: configuration.watchers).map { records[$0].id }
    }

    /// Returns the members that this peer watches. Only the `window` members before this peer in ID order are candidates. O(members).
    func watchedByMe() -> [PeerID] {
        let records = placedRecords
        guard let ownIndex = records.firstIndex(where: { $0.id >= me.id }), records[ownIndex].id == me.id else { return [] }
        return (1..<min(WatchSets.window + 1, records.count))
            .map { step in (ownIndex - step + records.count) % records.count }
            .filter { WatchSets.watchers(of: $0, among: records, count: configuration.watchers).contains(ownIndex) }
            .map { records[$0].id }
    }

    /// Whether to stay connected to the member even when there is nothing to send.
    func keepsConnection(to peer: PeerID) -> Bool {
        if configuration.isObserver {
            return false
        }
        if presentCount <= configuration.fullMeshMax {
            return true
        }
        return watched.contains(peer) || watchingMe.contains(peer)
    }

    /// Recomputes `watched` and `watchingMe` if the table changed and is larger than `fullMeshMax`. Called once per period. O(members).
    mutating func refreshWatched() {
        guard presentCount > configuration.fullMeshMax, version != watchedVersion else { return }
        watchedVersion = version
        watched = watchedByMe()
        watchingMe = watchers(of: me.id)
        for peer in watched + watchingMe where links[peer]?.open.isEmpty == true {
            dialSoon(peer)
        }
    }
}
