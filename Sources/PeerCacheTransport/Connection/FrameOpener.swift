internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol

/// Decrypts a connection's inbound frames in order, for `FrameSplitter`. See handshake.md, "Frames".
package struct FrameOpener: Sendable {
    /// The valid values of an encrypted frame's length field.
    static let validLengths = (payloadBytesMin + AESGCM.tagBytes)...(WireLimits.frameBytesMax + AESGCM.tagBytes)
    /// The shortest frame contains only a clock reading.
    private static let payloadBytesMin = WireEncoder.headerBytes - WireLimits.frameLengthBytes
    /// The largest payload buffer that is kept for reuse.
    private static let retainedBytesMax = 64 * 1024

    /// The number of the next frame, which is its nonce.
    private var number: UInt64
    /// The epoch of the last frame. It is replaced when the frame number reaches the next key rotation.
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
            guard let plaintext = target.baseAddress else { return 0 }
            let isAuthentic = sealed.withUnsafeReadableBytes { epoch.open($0, number: number, to: plaintext) }
            return isAuthentic ? count : 0
        }
        guard written == count else { throw .notAuthentic }
        self.number &+= 1
        return payload
    }
}
