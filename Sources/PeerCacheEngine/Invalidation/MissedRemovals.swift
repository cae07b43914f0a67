/// The clears and tag removals of one cache that reached this peer late, through a peer other than their caller.
///
/// Such a removal covers only the values below its stamp. If it came from a separate group, it must also cover the values that this peer
/// wrote before it learned of the removal (`protocol.md, "Merging groups"`). Each stamp here is one that this peer made at that moment.
struct MissedRemovals: Sendable {
    private static let tagsMax = 16_384
    /// A merge follows within moments of the removals that it reveals, so older records can make room.
    private static let retention = TimeSpan.seconds(60)

    private var clearLearnedAt: Stamp?
    private var tagsLearnedAt: [HashedTag: Stamp] = [:]
    private var prunedAt = ClockReading.zero

    var isEmpty: Bool { clearLearnedAt == nil && tagsLearnedAt.isEmpty }

    mutating func recordClear(learnedAt stamp: Stamp) {
        clearLearnedAt = stamp
    }

    mutating func record(_ tags: [HashedTag], learnedAt stamp: Stamp) {
        let oldestKept = stamp.clock.earlier(by: Self.retention)
        if prunedAt < oldestKept {
            tagsLearnedAt = tagsLearnedAt.filter { $0.value.clock >= oldestKept }
            prunedAt = stamp.clock
        }
        for tag in tags where tagsLearnedAt.count < Self.tagsMax {
            tagsLearnedAt[tag] = stamp
        }
    }

    /// Whether this peer wrote a value before it learned of a removal that matches the value.
    func covers(_ written: Stamp, tags: ValueTags) -> Bool {
        func follows(_ learnedAt: Stamp?) -> Bool {
            guard let learnedAt else { return false }
            return written.origin == learnedAt.origin && written < learnedAt
        }
        if follows(clearLearnedAt) {
            return true
        }
        if tags.tags.contains(.wildcard) {
            return tagsLearnedAt.values.contains { follows($0) }
        }
        return tags.tags.contains { follows(tagsLearnedAt[$0]) }
    }
}
