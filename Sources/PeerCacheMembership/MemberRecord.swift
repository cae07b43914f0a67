package import PeerCacheCore

/// A peer's description of itself, which is spread by handshakes and gossip. Only the peer itself issues new incarnations.
package struct MemberRecord: Hashable, Sendable {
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
    /// Application-defined data. At most 512 bytes.
    package var metadata: [UInt8] = []
    /// The range of protocol versions that the peer announces. Only the upper bound decides whether other peers accept it.
    package var versionLow: UInt16 = 1
    package var versionHigh = currentVersion
    /// The protocol version of this build.
    package static let currentVersion: UInt16 = 4
    /// The protocol version of commit 2917800d. Connections to peers with a lower ``versionHigh`` are refused.
    package static let oldestSupportedVersion: UInt16 = 4
    /// The hybrid logical clock (HLC) reading at which the peer last changed this record's contents. Refuting a suspicion does not change
    /// the reading, so two records with the same `hlc` can differ only in their incarnation.
    package var hlc: UInt64 = 0
    /// The HLC reading at which the peer started with this ID, or 0 if unknown.
    package var started: UInt64 = 0

    package init(id: PeerID, address: PeerAddress) {
        self.id = id
        self.address = address
    }
}

/// The status of a member in the table.
package enum MemberStatus: UInt8, Sendable, Hashable {
    case alive
    case suspect
    case leaving
    case left
    case dead

    /// Whether the member is part of the placement, and so can hold slots.
    package var isPlaced: Bool { self == .alive || self == .suspect }

    /// Whether the member's process is believed to be running, so that peers keep connections to it.
    package var isPresent: Bool { self != .left && self != .dead }
}

/// Why a member was declared dead.
package enum DeathCause: UInt8, Sendable, Hashable {
    /// The member did not respond to direct or indirect probes, new connections or challenges.
    case silent
    /// A majority of the member's watchers saw its connections close and new ones being refused.
    case crashed
    /// Another peer of this cluster responded at the member's address, and the member did not respond to challenges.
    case replaced
}

/// An entry in the member table, which combines a peer's record with its status.
package struct Member: Hashable, Sendable {
    package var record: MemberRecord
    package var status: MemberStatus
    /// The cause of death, which is set if and only if `status` is `dead`.
    package var cause: DeathCause?
    /// The HLC reading at which the member was declared `dead` or `left`, or 0 for other statuses. The member is purged at the first full
    /// hour that is 24 hours or more after this reading. The reading is gossiped, so that all peers purge the member at the same moment.
    package var since: UInt64

    package init(_ record: MemberRecord, status: MemberStatus, cause: DeathCause? = nil, since: UInt64 = 0) {
        self.record = record
        self.status = status
        self.cause = cause
        self.since = since
    }
}

extension Collection<Member> {
    /// The members that have not been replaced by another live member at the same address, as happens after a restart. O(members).
    package var withoutSuccessor: [Member] {
        var liveMemberByAddress: [PeerAddress: PeerID] = [:]  // Never iterated, so its order cannot affect determinism.
        for member in self where member.status == .alive {
            liveMemberByAddress[member.record.address] = member.record.id
        }
        return filter { member in liveMemberByAddress[member.record.address].map { $0 == member.record.id } ?? true }
    }
}
