package import PeerCacheCore

/// Describes the moment at which this peer met a group that has served the same slots (`protocol.md, "Merging groups"`).
package struct GroupMeeting: Sendable {
    /// Tag removals arrive when a connection opens, which can be this long before its peer becomes a member.
    private static let connectionLead = TimeSpan.seconds(5)

    /// Whether the other group's values take precedence.
    package let isYounger: Bool
    let metAt: ClockReading
    /// When this peer joined its own group. It had learned that group's removals by then.
    let joinedAt: ClockReading
    /// The values of this peer's group were all written after this reading.
    let foundedAt: ClockReading
    /// The origin tags of the other group's members. The set is used only for lookups.
    let otherWriters: Set<UInt32>

    /// Whether a removal came from the other group, and may be meant for the values of this peer's group.
    package func reveals(removalAt removal: ClockReading, learnedAt: ClockReading) -> Bool {
        let isFromOtherGroup = learnedAt > joinedAt && learnedAt.later(by: Self.connectionLead) >= metAt
        return isFromOtherGroup && removal.later(by: ClusterTime.offsetMax) >= foundedAt
    }

    /// Whether this peer's group made a write before the meeting.
    package func followsOwnWrite(_ written: Stamp) -> Bool {
        written.clock <= metAt && !otherWriters.contains(written.origin)
    }
}
