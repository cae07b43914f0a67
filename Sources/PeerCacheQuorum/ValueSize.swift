internal import PeerCacheEngine

/// The size of the value that a strict write is about to store. It is the body of the write's quorum reads, so that a full voter can refuse
/// the write before any voter has stored it. Peers of 0.7.0 ignore that body.
struct ValueSize: Sendable {
    /// The size of the value and its tags.
    let bytes: Int

    /// Returns `nil` for a removal, which is never refused.
    init?(of content: Content) {
        guard case .value(let value, _, _, let tags) = content else { return nil }
        bytes = value.readableBytes + tags.bytes.count
    }

    /// Returns `nil` if the request does not precede the write of a value.
    init?(body: UnsafeRawBufferPointer) {
        guard body.count == MemoryLayout<UInt32>.size else { return nil }
        bytes = Int(UInt32(bigEndian: body.loadUnaligned(as: UInt32.self)))
    }

    var body: [UInt8] {
        withUnsafeBytes(of: UInt32(clamping: bytes).bigEndian) { Array($0) }
    }
}
