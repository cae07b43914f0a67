internal import PeerCacheCore

/// Applies `WatchSets` to the member table, and decides which members this peer stays connected to.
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
        let indices = WatchSets.watchers(of: index, among: records, count: configuration.watchers)
        return indices.map { records[$0].id }
    }

    /// Returns the members that this peer watches. Only the `window` members before this peer in ID order are candidates. O(members).
    func watchedByMe() -> [PeerID] {
        let records = placedRecords
        guard let ownIndex = records.firstIndex(where: { $0.id == me.id }) else { return [] }

        let candidateCount = min(WatchSets.window, records.count - 1)
        var subjects: [PeerID] = []
        for distance in stride(from: 1, through: candidateCount, by: 1) {
            let index = (ownIndex - distance + records.count) % records.count
            let watchers = WatchSets.watchers(of: index, among: records, count: configuration.watchers)
            if watchers.contains(ownIndex) {
                subjects.append(records[index].id)
            }
        }
        return subjects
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
