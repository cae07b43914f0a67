internal import PeerCacheCore
package import PeerCacheMembership

/// The first message that each side of a connection sends.
package struct WireHello: Sendable {
    package var record: MemberRecord
    package var settings: SettingsFingerprint
    /// The weight of the sender's clock if the two peers disagree about the time (``ClusterTime/weight(members:at:)``).
    package var clockWeight = 0
    /// Identifies the user and the checkout of a peer in development mode. It is nil for other peers.
    package var developmentScope: UInt64?
    /// Whether the sender has dialled through a relay.
    package var isTunnelled = false

    package init(record: MemberRecord, settings: SettingsFingerprint) {
        self.record = record
        self.settings = settings
    }
}

/// The settings that must be equal on all peers, so that they agree on each key's owner.
package struct SettingsFingerprint: Hashable, Sendable {
    package var hashKey: UInt64
    /// The version of the ``Placement`` algorithm. Increase it whenever the algorithm's result changes.
    package var placementRule: UInt32 = 1
    package var slots = UInt32(Slot.count)
    package var bucketsPerSlot = UInt32(BucketIndex.perSlot)

    package init(hashKey: UInt64) {
        self.hashKey = hashKey
    }
}
