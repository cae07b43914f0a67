package import PeerCacheCore

/// A peer's description of itself, which is spread by handshakes and gossip. Only the peer itself issues new incarnations.
package struct MemberRecord: Hashable, Sendable {
    /// The protocol versions that this build offers (`handshake.md, "Protocol versions"`).
    package static let supportedVersions: ClosedRange<UInt16> = 4...5

    package var id: PeerID
    /// A counter that starts at 1. Only the peer itself increments it, when it changes its record or refutes a suspicion or death report.
    package var incarnation: UInt32 = 1
    /// The address that other peers dial.
    package var address: PeerAddress
    /// The pod or host name, for display only. At most 64 bytes.
    package var name = ""
    /// The failure domain. Replicas are placed in distinct zones where possible. At most 64 bytes.
    package var zone = ""
    /// The name of the peer's region. At most 64 bytes.
    package var region = ""
    /// The peer's relative share of the slots, 0...1,000. A peer with weight 0 holds no slots.
    package var weight: UInt16 = 1
    /// The weight that the peer has unless it withholds it (`ownership.md, "Withheld weight"`). It never changes.
    package var configuredWeight: UInt16 = 0
    /// Application-defined data. At most 512 bytes.
    package var metadata: [UInt8] = []
    /// The lowest protocol version that the peer announces.
    package var versionLow = supportedVersions.lowerBound
    /// The highest protocol version that the peer announces.
    package var versionHigh = supportedVersions.upperBound
    /// The hybrid logical clock (HLC) reading at which the peer last changed this record's contents. Refuting a suspicion does not change
    /// the reading, so two records with the same `hlc` can differ only in their incarnation.
    package var hlc = ClockReading.zero
    /// The HLC reading at which the peer started with this ID, or zero if unknown.
    package var started = ClockReading.zero

    package init(id: PeerID, address: PeerAddress) {
        self.id = id
        self.address = address
    }
}

extension MemberRecord {
    /// Whether the peer is configured to hold slots, but holds none for now.
    package var withholdsWeight: Bool { weight == 0 && configuredWeight > 0 }

    /// Whether the records describe the same configuration. A refutation is not an update, and neither is withholding the weight.
    func hasSameContents(as other: MemberRecord) -> Bool {
        var same = other
        same.incarnation = incarnation
        same.hlc = hlc
        if withholdsWeight || other.withholdsWeight {
            same.weight = weight
        }
        return self == same
    }
}
