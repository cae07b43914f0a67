/// The clears and tag removals of one cache that reached this peer late, through a peer other than their caller.
///
/// Such a removal covers only the values below its stamp. If it came from a separate group, it must also cover the values that this peer's
/// group wrote without knowing of it (`protocol.md, "Merging groups"`).
struct MissedRemovals: Sendable {
    struct Removal: Sendable {
        let clock: ClockReading
        /// A stamp that this peer made when the removal arrived.
        let learnedAt: Stamp

        fileprivate func isRevealed(by meeting: GroupMeeting) -> Bool {
            meeting.reveals(removalAt: clock, learnedAt: learnedAt.clock)
        }

        fileprivate func covers(_ written: Stamp, at meeting: GroupMeeting) -> Bool {
            let isOwnWrite = written.origin == learnedAt.origin
            // Even a write after `learnedAt` counts, because it may have touched or updated a removed value.
            return isOwnWrite || meeting.followsOwnWrite(written)
        }
    }

    private static let tagsMax = 16_384
    /// A merge follows within moments of the removals that it reveals, so older records can make room.
    private static let retention = TimeSpan.seconds(60)

    private var clear: Removal?
    private var byTag: [HashedTag: Removal] = [:]
    private var prunedAt = ClockReading.zero

    var isEmpty: Bool { clear == nil && byTag.isEmpty }

    mutating func recordClear(_ removal: Removal) {
        clear = removal
    }

    mutating func record(_ removal: Removal, of tag: HashedTag) {
        let oldestKept = removal.learnedAt.clock.earlier(by: Self.retention)
        if prunedAt < oldestKept {
            byTag = byTag.filter { $0.value.learnedAt.clock >= oldestKept }
            prunedAt = removal.learnedAt.clock
        }
        if byTag.count < Self.tagsMax {
            byTag[tag] = removal
        }
    }

    mutating func forgetClear(at clock: ClockReading) {
        if clear?.clock == clock {
            clear = nil
        }
    }

    mutating func forget(_ records: [TagRemovalRecord]) {
        for record in records where byTag[record.tag]?.clock == record.clock {
            byTag[record.tag] = nil
        }
    }

    /// Forgets all removals, and returns those that may cover a value.
    mutating func take(at meeting: GroupMeeting) -> MissedRemovals {
        var relevant = MissedRemovals()
        if let clear, clear.isRevealed(by: meeting) {
            relevant.clear = clear
        }
        relevant.byTag = byTag.filter { $0.value.isRevealed(by: meeting) }
        self = MissedRemovals()
        return relevant
    }

    /// Whether a value matches a removal that its writer had not applied.
    func covers(_ written: Stamp, tags: ValueTags, at meeting: GroupMeeting) -> Bool {
        if let clear, clear.covers(written, at: meeting) {
            return true
        }
        if tags.tags.contains(.wildcard) {
            return byTag.values.contains { $0.covers(written, at: meeting) }
        }
        return tags.tags.contains { byTag[$0]?.covers(written, at: meeting) == true }
    }
}
