package import NIOCore
internal import PeerCacheCore
package import PeerCacheProtocol

/// Splits a connection's inbound bytes into frames and decrypts them if needed. A frame is a 4-byte big-endian length followed by the
/// payload. The length is validated before the payload is buffered.
package struct FrameSplitter {
    private var buffer = ByteBuffer()
    private var opener: FrameOpener?

    /// - Parameter opener: Decrypts the frames. Pass `nil` if they are not encrypted.
    package init(_ opener: FrameOpener? = nil) {
        self.opener = opener
    }

    /// Appends bytes read from the socket. They are copied only if an incomplete frame is pending.
    package mutating func push(_ bytes: ByteBuffer) {
        if buffer.readableBytes == 0 {
            buffer = bytes
        } else {
            buffer.discardReadBytes()
            bytes.withUnsafeReadableBytes { buffer.writeInPieces($0) }
        }
    }

    /// Returns the payload of the next complete frame, or `nil` if more bytes are needed.
    package mutating func next() throws(WireError) -> ByteBuffer? {
        guard let length: UInt32 = buffer.getInteger(at: buffer.readerIndex) else { return nil }
        if opener == nil {
            guard length <= UInt32(WireLimits.frameBytesMax) else { throw .frameTooLong }
        } else {
            guard FrameOpener.validLengths.contains(Int(length)) else { throw .notAuthentic }
        }
        guard buffer.readableBytes - WireLimits.frameLengthBytes >= Int(length) else { return nil }
        buffer.moveReaderIndex(forwardBy: WireLimits.frameLengthBytes)
        guard let frame = buffer.readSlice(length: Int(length)) else { return nil }
        if buffer.readableBytes == 0 {
            // Release the storage, so that the channel can read into it again.
            buffer = ByteBuffer()
        }
        return try opener?.open(frame) ?? frame
    }

    /// The number of bytes buffered for an incomplete frame. This is at most one frame plus one socket read.
    package var pendingBytes: Int { buffer.readableBytes }
}

extension ByteBuffer {
    /// Like `writeBytes`, but intended for large inputs. See `copyInPieces`.
    mutating func writeInPieces(_ bytes: UnsafeRawBufferPointer) {
        guard let source = bytes.baseAddress else { return }
        writeWithUnsafeMutableBytes(minimumWritableBytes: bytes.count) { target in
            target.baseAddress?.copyInPieces(from: source, byteCount: bytes.count)
            return bytes.count
        }
    }
}
