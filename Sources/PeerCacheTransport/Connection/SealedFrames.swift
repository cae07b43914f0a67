package import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol

/// Encrypts what leaves on one connection: Handshake.md, "Frames".
///
/// An object, so that there is one counter: two frames under one number and key would give away what is in both.
package final class FrameSealer: Sendable {
    private struct State {
        var number: UInt64
        var epoch: FrameEpoch
    }
    private let state: Lock<State>

    init(_ first: FrameEpoch, number: UInt64 = 0) { state = Lock(State(number: number, epoch: first)) }

    /// The next number. For tests.
    package var number: UInt64 { state.withLock { $0.number } }

    /// Gives frames the next numbers. Call it in the order in which they are sent; the encryption itself may come later.
    package func number(_ frames: consuming ByteBuffer) -> OutgoingFrames {
        let count = frames.frameCount
        let sealing: (epoch: FrameEpoch, number: UInt64) = state.withLock { state in
            let number = state.number
            state.number &+= UInt64(count)
            state.epoch = state.epoch.reaching(number)
            return (state.epoch, number)
        }
        return OutgoingFrames(frames: frames, count: count, sealing: sealing)
    }
}

extension FrameSealer? {
    /// As ``FrameSealer/number(_:)``; nil stands for a connection of plain frames.
    func number(_ frames: consuming ByteBuffer) -> OutgoingFrames {
        guard let self else { return OutgoingFrames(frames: frames, count: 0, sealing: nil) }
        return self.number(frames)
    }
}

/// Frames that are about to be sent, and may still have to be encrypted.
package struct OutgoingFrames: Sendable {
    /// What is sent before them, as it is.
    var ahead: ByteBuffer?
    private var frames: ByteBuffer
    private let count: Int
    private let sealing: (epoch: FrameEpoch, number: UInt64)?

    fileprivate init(frames: ByteBuffer, count: Int, sealing: (epoch: FrameEpoch, number: UInt64)?) {
        self.frames = frames
        self.count = count
        self.sealing = sealing
    }

    /// Nothing but bytes that are ready.
    init(ready bytes: ByteBuffer) {
        self.init(frames: ByteBuffer(), count: 0, sealing: nil)
        ahead = bytes
    }

    /// The bytes for the socket. Frames are encrypted where they are, unless somebody else has them, too.
    package consuming func sealed() -> ByteBuffer {
        encrypt()
        guard var all = ahead else { return frames }
        all.writeImmutableBuffer(frames)
        return all
    }

    private mutating func encrypt() {
        guard let sealing else { return }
        var end = frames.readableBytes
        frames.writeRepeatingByte(0, count: count * AESGCM.tagBytes)
        frames.withUnsafeMutableReadableBytes { bytes in
            guard let start = bytes.baseAddress else { return }
            // The last one first, as each moves back by the tags of those before it. There is rarely more than one.
            for index in (0..<count).reversed() {
                let frame = start + UnsafeRawPointer(start).offset(ofFrame: index), length = end - (frame - start)
                let target = frame + index * AESGCM.tagBytes
                if index > 0 { target.copyMemory(from: frame, byteCount: length) }
                let number = sealing.number &+ UInt64(index), payload = UnsafeRawBufferPointer(start: target + 4, count: length - 4)
                sealing.epoch.reaching(number).seal(payload, number: number, to: target)
                end -= length
            }
        }
    }
}

extension UnsafeRawPointer {
    /// Of frames in a row, each of which begins with the length of its payload.
    fileprivate func offset(ofFrame index: Int) -> Int {
        (0..<index).reduce(0) { offset, _ in
            offset + 4 + Int(UInt32(bigEndian: loadUnaligned(fromByteOffset: offset, as: UInt32.self)))
        }
    }
}

extension ByteBuffer {
    /// Of frames that this process has encoded.
    fileprivate var frameCount: Int {
        var count = 0, index = readerIndex
        while let length: UInt32 = getInteger(at: index) {
            index += 4 + Int(length)
            count += 1
        }
        return count
    }
}

/// Decrypts what arrives on one connection, in order: Handshake.md, "Frames".
package struct FrameOpener: Sendable {
    /// Memory for larger frames is not kept.
    private static let keptBytesMax = 64 * 1024

    private var number: UInt64
    private var epoch: FrameEpoch
    /// The last payload. Its memory takes the next one, unless somebody still has it.
    private var payload = ByteBuffer()

    init(_ first: FrameEpoch, number: UInt64 = 0) { (self.number, epoch) = (number, first) }

    /// - Parameter sealed: ciphertext and tag, of a length that is allowed.
    /// - Throws: `.notAuthentic` for what is not the next frame as it was sent.
    mutating func open(_ sealed: ByteBuffer) throws(WireError) -> ByteBuffer {
        let number = number, epoch = epoch.reaching(number), count = sealed.readableBytes - AESGCM.tagBytes
        self.epoch = epoch
        payload.clear(minimumCapacity: count)
        defer { if payload.capacity > Self.keptBytesMax { payload = ByteBuffer() } }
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

/// An encrypted frame.
enum SealedFrame {
    /// Behind the length field. The shortest frame has a clock and nothing else.
    static let lengths = WireEncoder.headerBytes - 4 + AESGCM.tagBytes...WireLimits.frameBytesMax + AESGCM.tagBytes
}
