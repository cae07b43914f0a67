package import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol

/// Numbers and encrypts a connection's outbound frames. See handshake.md, "Frames".
///
/// This is a class so that the counter cannot be copied. Encrypting two frames with the same number and key would expose their contents.
package final class FrameSealer: Sendable {
    /// A position in the sequence of frames, with an epoch from which the frame's key can be derived.
    fileprivate struct Position {
        var number: UInt64
        var epoch: FrameEpoch
    }

    private let state: Lock<Position>

    init(_ first: FrameEpoch, number: UInt64 = 0) {
        state = Lock(Position(number: number, epoch: first))
    }

    /// The number of the next frame, for tests.
    package var number: UInt64 { state.withLock { $0.number } }

    /// Assigns the next numbers to the frames. Frames must be numbered in the order in which they are sent, but can be encrypted later.
    package func number(_ frames: consuming ByteBuffer) -> NumberedFrames {
        let count = frames.frameCount
        let first = state.withLock { state in
            let number = state.number
            state.number &+= UInt64(count)
            state.epoch = state.epoch.reaching(number)
            return Position(number: number, epoch: state.epoch)
        }
        return NumberedFrames(frames: frames, count: count, first: first)
    }
}

extension FrameSealer? {
    /// Like ``FrameSealer/number(_:)``. If the sealer is `nil`, the frames stay unencrypted.
    func number(_ frames: consuming ByteBuffer) -> NumberedFrames {
        guard let self else {
            return NumberedFrames(frames: frames, count: 0, first: nil)
        }
        return self.number(frames)
    }
}

/// Outbound frames that have been numbered but not yet encrypted. The connection encrypts them after it has released its lock.
package struct NumberedFrames: Sendable {
    /// Bytes to send unchanged before the frames.
    var prefix: ByteBuffer?
    private var frames: ByteBuffer
    private let count: Int
    /// The position of the first frame, or `nil` if the frames are not encrypted.
    private let first: FrameSealer.Position?

    fileprivate init(frames: ByteBuffer, count: Int, first: FrameSealer.Position?) {
        self.frames = frames
        self.count = count
        self.first = first
    }

    /// Wraps bytes that need no further encryption.
    init(ready bytes: ByteBuffer) {
        self.init(frames: ByteBuffer(), count: 0, first: nil)
        prefix = bytes
    }

    /// Returns the bytes to write to the socket. The frames are encrypted in place if their buffer is uniquely referenced.
    package consuming func sealed() -> ByteBuffer {
        encrypt()
        guard var all = prefix else { return frames }
        all.writeImmutableBuffer(frames)
        return all
    }

    private mutating func encrypt() {
        guard let first else { return }
        var end = frames.readableBytes
        frames.writeRepeatingByte(0, count: count * AESGCM.tagBytes)
        frames.withUnsafeMutableReadableBytes { bytes in
            guard let start = bytes.baseAddress else { return }
            // Each frame moves right to make room for the tags of earlier frames, so start with the last one. Usually `count` is 1.
            for index in (0..<count).reversed() {
                let frame = start + UnsafeRawPointer(start).offset(ofFrame: index)
                let length = end - (frame - start)
                let target = frame + index * AESGCM.tagBytes
                if index > 0 {
                    target.copyMemory(from: frame, byteCount: length)
                }
                let number = first.number &+ UInt64(index)
                let payloadStart = target + WireLimits.frameLengthBytes
                let payload = UnsafeRawBufferPointer(start: payloadStart, count: length - WireLimits.frameLengthBytes)
                first.epoch.reaching(number).seal(payload, number: number, to: target)
                end -= length
            }
        }
    }
}

extension UnsafeRawPointer {
    fileprivate func offset(ofFrame index: Int) -> Int {
        var offset = 0
        for _ in 0..<index {
            let payloadBytes = UInt32(bigEndian: loadUnaligned(fromByteOffset: offset, as: UInt32.self))
            offset += WireLimits.frameLengthBytes + Int(payloadBytes)
        }
        return offset
    }
}

extension ByteBuffer {
    /// The number of frames in the buffer. The lengths are not validated, so use this only for locally encoded frames.
    fileprivate var frameCount: Int {
        var count = 0
        var index = readerIndex
        while let length: UInt32 = getInteger(at: index) {
            index += WireLimits.frameLengthBytes + Int(length)
            count += 1
        }
        return count
    }
}
