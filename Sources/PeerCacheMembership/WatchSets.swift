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
        let otherCount = members.count - 1
        guard otherCount > 0 else { return [] }
        guard otherCount > count else {
            return (1...otherCount).map { distance in (index + distance) % members.count }
        }

        let sharingMax = count / 2
        var chosen: [Int] = []
        var skipped: [Int] = []
        for distance in 1...min(window, otherCount) where chosen.count < count {
            let candidate = (index + distance) % members.count
            let record = members[candidate]
            let onSameHost = chosen.count { members[$0].address.host == record.address.host }
            let inSameZone = chosen.count { !record.zone.isEmpty && members[$0].zone == record.zone }
            if onSameHost >= sharingMax || inSameZone >= sharingMax {
                skipped.append(candidate)
            } else {
                chosen.append(candidate)
            }
        }
        chosen += skipped.prefix(count - chosen.count)
        return chosen
    }
}
