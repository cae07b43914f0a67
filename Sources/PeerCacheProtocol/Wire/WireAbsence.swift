package import PeerCacheCore
internal import PeerCacheStore

/// Encodes a cached absence as a removal with a one-byte payload, and with its TTL and its tags in fields of their own.
///
/// A peer of 0.6.0 ignores those fields, and cannot keep tags with an absence. It therefore receives a tagged absence as one that has
/// expired, which only removes the key's older entry. An absence from such a peer may have lost its tags, so it gets ``unknownTags``.
package enum WireAbsence {
    package static let value: [UInt8] = [1]

    /// The bytes of ``ValueTags/unknown``. Sharing them is safe, because they are never changed or freed.
    nonisolated(unsafe) package static let unknownTags: UnsafeRawBufferPointer = {
        let bytes = ValueTags.unknown.bytes
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: MemoryLayout<UInt64>.alignment)
        buffer.copyBytes(from: bytes)
        return UnsafeRawBufferPointer(buffer)
    }()

    /// Whether a removal with this payload is a cached absence.
    package static func isAbsence(by value: UnsafeRawBufferPointer) -> Bool {
        value.count == 1
    }

    /// Returns the TTL for the field that a peer of 0.6.0 reads.
    package static func compatibleTTL(_ ttl: TimeToLive?, hasTags: Bool) -> TimeToLive? {
        hasTags ? .zero : ttl
    }
}
