internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol

/// Decrypts a connection's inbound frames in order, for `FrameSplitter`. See handshake.md, "Frames".
package struct FrameOpener: Sendable {
    /// The valid values of an encrypted frame's length field. The shortest frame contains only a clock reading.
    static let validLengths = WireEncoder.headerBytes - 4 + AESGCM.tagBytes...WireLimits.frameBytesMax + AESGCM.tagBytes
    /// The largest payload buffer that is kept for reuse.
    private static let retainedBytesMax = 64 * 1024

    private var number: UInt64
    private var epoch: FrameEpoch
    /// The last payload. Its storage is reused for the next frame if it is uniquely referenced.
    private var payload = ByteBuffer()

    init(_ first: FrameEpoch, number: UInt64 = 0) {
        self.number = number
        epoch = first
    }

    /// - Parameter sealed: The ciphertext and tag. The caller must have validated their length.
    /// - Throws: `.notAuthentic` if the frame was modified or is out of order.
    mutating func open(_ sealed: ByteBuffer) throws(WireError) -> ByteBuffer {
        let number = number
        let epoch = epoch.reaching(number)
        let count = sealed.readableBytes - AESGCM.tagBytes
        self.epoch = epoch
        payload.clear(minimumCapacity: count)
        defer {
            if payload.capacity > Self.retainedBytesMax {
                payload = ByteBuffer()
            }
        }
        let written = payload.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { target in
            let isAuthentic = sealed.withUnsafeReadableBytes { bytes in
                target.baseAddress.map { epoch.open(bytes, number: number, to: $0) } ?? false
            }
            return isAuthentic ? count : 0
        }
        guard written == count else { throw .notAuthentic }
        self.number &+= 1
        return payload
    }
}
