internal import PeerCacheCore

/// The reason why a member record is invalid.
package enum RecordProblem: UInt8, Hashable, Sendable {
    /// The ID or the incarnation is zero.
    case identity
    /// The port is zero, or the host is empty or longer than 255 bytes.
    case address
    /// `name`, `zone` or `region` is longer than 64 bytes.
    case label
    /// The metadata is longer than 512 bytes.
    case metadata
    /// The weight is above 1,000.
    case weight
    /// The lowest version is above the highest.
    case versions
    /// The encoded record may exceed 1 KiB.
    case size
}

extension MemberRecord {
    package static let labelBytesMax = 64
    package static let metadataBytesMax = 512
    package static let encodedBytesMax = 1_024
    /// An upper bound on the encoded size of all numbers, field tags and lengths.
    private static let fixedBytesBound = 64

    /// An upper bound on the record's encoded size.
    package var encodedBytesBound: Int {
        let labelBytes = name.utf8.count + zone.utf8.count + region.utf8.count
        return Self.fixedBytesBound + address.host.utf8.count + labelBytes + metadata.count
    }

    /// The record's first problem, or `nil` if it is valid. Check it before setting a record, because other peers reject invalid records.
    package var problem: RecordProblem? {
        if id == .none || incarnation == 0 {
            return .identity
        }
        if address.port == 0 || address.host.isEmpty || address.host.utf8.count > MemberLimits.hostBytesMax {
            return .address
        }
        if max(name.utf8.count, zone.utf8.count, region.utf8.count) > Self.labelBytesMax {
            return .label
        }
        if metadata.count > Self.metadataBytesMax {
            return .metadata
        }
        if weight > MemberLimits.weightMax {
            return .weight
        }
        if versionLow > versionHigh {
            return .versions
        }
        if encodedBytesBound > Self.encodedBytesMax {
            return .size
        }
        return nil
    }
}

/// The error thrown when a `GossipMachine` is created with an invalid record for the local peer.
package struct OwnRecordError: Error, Hashable, Sendable, CustomStringConvertible {
    package var problem: RecordProblem

    package var description: String { "The local peer's member record is invalid (\(problem))." }
}
