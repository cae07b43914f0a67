internal import PeerCacheCore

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
