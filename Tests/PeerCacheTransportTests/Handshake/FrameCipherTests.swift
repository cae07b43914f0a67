import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheWireSamples
import Testing

@testable import PeerCacheTransport
import PeerCacheTestTraits

/// Tests frame encryption without a socket (handshake.md, "Frames").
@Suite(.realTime) struct FrameCipherTests {
    private static func result(from number: UInt64) -> HandshakeResult {
        let keys = FrameKeys(
            dialerToListener: SecretBytes(0..<32 as Range<UInt8>),
            listenerToDialer: SecretBytes(32..<64 as Range<UInt8>),
            cluster: "shop"
        )
        return HandshakeResult(
            peer: Fixture.listenerID,
            role: .peer,
            version: 1,
            frameKeys: keys,
            firstFrame: number
        )
    }

    private func ends(
        from number: UInt64 = 0
    ) throws -> (dialer: (sealer: FrameSealer, opener: FrameOpener), listener: (sealer: FrameSealer, opener: FrameOpener)) {
        let result = Self.result(from: number)
        return (try #require(result.frameCipher(isDialer: true)), try #require(result.frameCipher(isDialer: false)))
    }

    private func seal(_ text: String, _ sealer: FrameSealer) -> [UInt8] {
        let payload = [9, 0, 0, 0, 0, 0, 0, 0, 0] + Array(text.utf8)
        return Array(sealer.number(ByteBuffer(bytes: SampleFrame.framed(payload))).sealed().readableBytesView)
    }

    /// The vectors come from a second implementation of handshake.md, "Frames". They change only if the wire format does.
    @Test(
        arguments: [
            (true, 0, "000000201f22165e81d6072b695f7f3bcc8c8f5185ae42e3a533d58a39c51736e312714e"),
            (true, 65_535, "000000203d4a7d91424b3ad9a390ffeade7b41077498b31463b6d47ffecd8c66c319ba5e"),
            (true, 65_536, "0000002078e0e9945ff08b415735c3fbefeb8652bcf0e93ed1cf86c06a1940d55f9b3c67"),
            (true, 200_000, "0000002069b54818614612401dd2ada4bc871f4e1e1fd5d78576a63a0588501405c9b4c7"),
            (false, 0, "000000208c7e00af38dc2496272758d40e0acdbe7604a77d7fe62edc59a554e950654c4e"),
            (false, 65_535, "00000020479006477c6d2fcf67c9f973295b9de3aee826644628083c381bfb3200617390"),
            (false, 65_536, "000000202a2d329106e86dc4082a6de8bb54a1ba8eb00fb4a618239e3140bcb69f467f0f"),
            (false, 200_000, "0000002052c3a7d6a7e5d71b15ce34e3115e0eec8b32d1740b86279eacf7fe9f7d0cb94f"),
        ] as [(Bool, UInt64, String)]
    )
    func encryptedFramesMatchTestVectors(isDialer: Bool, number: UInt64, expected: String) throws {
        let ends = try ends(from: number)
        let sealed = seal("payload", isDialer ? ends.dialer.sealer : ends.listener.sealer)
        #expect(sealed.map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined() == expected)
        var splitter = FrameSplitter(isDialer ? ends.listener.opener : ends.dialer.opener)
        splitter.push(ByteBuffer(bytes: sealed))
        let opened = try splitter.next()
        #expect(opened.map { Array($0.readableBytesView.dropFirst(9)) } == Array("payload".utf8))
    }

    @Test func onlyNextUnmodifiedFrameIsAccepted() throws {
        let ends = try ends()
        let frames = (0..<3).map { seal("frame \($0)", ends.dialer.sealer) }
        let own = seal("own", ends.listener.sealer)
        func opened(_ frames: [[UInt8]]) -> Int {
            var splitter = FrameSplitter(ends.listener.opener)
            var count = 0
            splitter.push(ByteBuffer(bytes: frames.flatMap { $0 }))
            do throws(WireError) {
                while try splitter.next() != nil {
                    count += 1
                }
                return splitter.pendingBytes == 0 ? count : -1
            } catch {
                return error == .notAuthentic ? -1 - count : .min
            }
        }
        #expect(opened(frames) == 3)
        #expect(opened([frames[1]]) == -1, "the first frame is lost")
        #expect(opened([frames[0], frames[2]]) == -2, "the second frame is lost")
        #expect(opened([frames[0], frames[0]]) == -2, "the first frame is replayed")
        #expect(opened([frames[1], frames[0]]) == -1, "two frames are reordered")
        #expect(opened([own]) == -1, "a frame is reflected to its sender")
        for bit in 0..<frames[0].count * 8 {
            // If the flipped bit is in the length field, the splitter may wait for more bytes instead of failing. Either way, it returns no
            // frame.
            let count = opened([frames[0].flipping(bit: bit)])
            #expect(count == -1, "bit \(bit)")
        }
    }

    /// The frame is rejected by its length alone, without waiting for its payload.
    @Test func invalidLengthsAreRejected() throws {
        let longest = UInt32(WireLimits.frameBytesMax + 16)
        for length in [0, 1, 15, 24, longest + 1, .max] {
            var splitter = FrameSplitter(try ends().listener.opener)
            splitter.push(ByteBuffer(integer: length))
            #expect(throws: WireError.notAuthentic, "\(length)") { _ = try splitter.next() }
        }
        for length in [25, longest] {
            var splitter = FrameSplitter(try ends().listener.opener)
            splitter.push(ByteBuffer(integer: length))
            let frame = try splitter.next()
            #expect(frame == nil)
            splitter.push(ByteBuffer(repeating: 0, count: Int(length)))
            #expect(throws: WireError.notAuthentic, "\(length)") { _ = try splitter.next() }
        }
    }

    @Test(arguments: [9, WireLimits.frameBytesMax]) func shortestAndLongestFramesAreAccepted(count: Int) throws {
        let ends = try ends()
        let payload = [UInt8](repeating: 7, count: count)
        var splitter = FrameSplitter(ends.listener.opener)
        splitter.push(ends.dialer.sealer.number(ByteBuffer(bytes: SampleFrame.framed(payload))).sealed())
        let opened = try splitter.next()
        #expect(opened.map { Array($0.readableBytesView) } == payload)
    }

    /// Neither side allocates an extra buffer per frame for encryption.
    @Test func framesAreEncryptedInPlaceAndDecryptedIntoOneBuffer() throws {
        func address(_ buffer: borrowing ByteBuffer) -> UnsafeRawPointer? {
            buffer.withUnsafeReadableBytes { $0.baseAddress }
        }
        let ends = try ends()
        var splitter = FrameSplitter(ends.listener.opener)
        var payloads: [UnsafeRawPointer?] = []
        for _ in 0..<3 {
            var frame = ByteBufferAllocator().buffer(capacity: 64)
            frame.writeBytes(SampleFrame.framed([UInt8](repeating: 7, count: 9)))
            let plain = address(frame)
            let sealed = ends.dialer.sealer.number(consume frame).sealed()
            #expect(address(sealed) == plain)
            splitter.push(sealed)
            payloads.append(try splitter.next().flatMap { address($0) })
        }
        #expect(payloads[0] != nil)
        #expect(Set(payloads).count == 1)
    }

    /// Collects blocks in the order of their frame numbers.
    private final class Blocks: Sendable {
        let all = Lock<[NumberedFrames]>([])
    }

    /// Frames are numbered in order but can be encrypted in any order, even across a key rotation.
    @Test func manyThreadsShareOneCounter() async throws {
        let ends = try ends(from: 65_000)
        let blocks = Blocks()
        await withTaskGroup(of: Void.self) { group in
            for thread in 0..<8 as Range<UInt8> {
                group.addTask {
                    for round in 0..<50 {
                        var frames = ByteBuffer()
                        for _ in 0...round % 5 {
                            frames.writeBytes(SampleFrame.framed([UInt8](repeating: thread, count: 9)))
                        }
                        let block = blocks.all.withLock { all in
                            let block = ends.dialer.sealer.number(frames)
                            all.append(block)
                            return block
                        }
                        _ = block.sealed()
                    }
                }
            }
        }
        let all = 8 * 50 * 3
        let next = ends.dialer.sealer.number
        #expect(next == 65_000 + UInt64(all))
        var splitter = FrameSplitter(ends.listener.opener)
        var count = 0
        for block in blocks.all.withLock({ $0 }) {
            splitter.push(block.sealed())
        }
        while try splitter.next() != nil {
            count += 1
        }
        #expect(count == all)
    }
}
