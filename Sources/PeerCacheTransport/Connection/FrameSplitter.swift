package import NIOCore
internal import PeerCacheCore
package import PeerCacheProtocol

/// Cuts a stream of bytes into frames: 4 bytes of length, big endian, then the payload, which may be encrypted. The length is checked before anything
/// is kept.
package struct FrameSplitter {
    private var buffer = ByteBuffer()
    private var opener: FrameOpener?

    /// - Parameter opener: nil for plain frames.
    package init(_ opener: FrameOpener? = nil) { self.opener = opener }

    /// Takes in what the socket brought. Bytes are copied only when a frame is incomplete.
    package mutating func push(_ bytes: ByteBuffer) {
        if buffer.readableBytes == 0 {
            buffer = bytes
        } else {
            buffer.discardReadBytes()
            bytes.withUnsafeReadableBytes { buffer.writeInPieces($0) }
        }
    }

    /// The next complete frame's payload, or nil when more bytes are needed.
    package mutating func next() throws(WireError) -> ByteBuffer? {
        guard let length: UInt32 = buffer.getInteger(at: buffer.readerIndex) else { return nil }
        if opener == nil {
            guard length <= UInt32(WireLimits.frameBytesMax) else { throw .frameTooLong }
        } else {
            guard SealedFrame.lengths.contains(Int(length)) else { throw .notAuthentic }
        }
        guard buffer.readableBytes - 4 >= Int(length) else { return nil }
        buffer.moveReaderIndex(forwardBy: 4)
        guard let frame = buffer.readSlice(length: Int(length)) else { return nil }
        return try opener?.open(frame) ?? frame
    }

    /// Bytes kept for an incomplete frame: at most one frame and what one read of the socket brings.
    package var pendingBytes: Int { buffer.readableBytes }
}

extension ByteBuffer {
    /// As `writeBytes`, for many bytes: see `copyInPieces`.
    mutating func writeInPieces(_ bytes: UnsafeRawBufferPointer) {
        guard let source = bytes.baseAddress else { return }
        writeWithUnsafeMutableBytes(minimumWritableBytes: bytes.count) { target in
            target.baseAddress?.copyInPieces(from: source, byteCount: bytes.count)
            return bytes.count
        }
    }
}
