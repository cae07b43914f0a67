internal import DequeModule
package import NIOCore
package import PeerCacheCore
package import PeerCacheMembership
package import PeerCacheProtocol

/// Buffers a connection's frames until the next flush. The connection's lock protects it. Items are encoded in place, many per frame.
package struct OutboundFrames {
    /// A group of frames that are written to the socket together. The frame headers are filled in just before the write. A block's size is
    /// limited, so that urgent items such as gossip can be sent between blocks.
    private struct Block {
        var buffer: ByteBuffer
        var frameStarts: [Int]
    }

    /// The size at which a block stops accepting items.
    static let blockBytes = 128 * 1024
    private static let capacityMin = 1024

    /// The blocks that accept no more items, oldest first.
    private var fullBlocks = Deque<Block>()
    private var fullBlockBytes = 0
    /// The block that is being filled.
    private var buffer = ByteBuffer()
    /// The offset of the frame that is being filled.
    private var frameStart = 0
    /// The offsets of all frames in `buffer`. If there are none, the buffer may still hold bytes that have been sent.
    private var frameStarts: [Int] = []
    private var frameItemCount = 0
    /// The initial capacity of the next buffer, which follows the size of the last one.
    private var capacityHint = Self.capacityMin
    /// The kind of the last request, for its metrics and for decoding its response.
    package private(set) var lastKind = RequestKind.get
    /// The trace context to attach to subsequent requests, or empty for none.
    package var trace: [UInt8] = []

    package init() {}

    package var isEmpty: Bool { frameStarts.isEmpty && fullBlocks.isEmpty }
    package var byteCount: Int { fullBlockBytes + buffer.readableBytes }

    package mutating func append(_ request: WireRequest) {
        lastKind = request.kind
        if trace.isEmpty {
            WireEncoder.request(request) { appendItem(count: $0, writingWith: $1) }
            return
        }
        let trace = trace
        trace.withUnsafeBytes { bytes in
            var traced = request
            traced.trace = bytes
            WireEncoder.request(traced) { appendItem(count: $0, writingWith: $1) }
        }
    }

    package mutating func append(_ response: WireResponse) {
        WireEncoder.response(response) { appendItem(count: $0, writingWith: $1) }
    }

    package mutating func append(_ gossip: GossipMessage) {
        WireEncoder.gossip(gossip) { appendItem(count: $0, writingWith: $1) }
    }

    mutating func append(encoded item: ByteBuffer) {
        item.withUnsafeReadableBytes { bytes in
            appendItem(count: bytes.count) { target in
                if let base = bytes.baseAddress {
                    target.copyMemory(from: base, byteCount: bytes.count)
                }
            }
        }
    }

    package mutating func append(_ hello: WireHello) {
        WireEncoder.hello(hello) { appendItem(count: $0, writingWith: $1) }
    }

    package mutating func append(_ goodbye: Goodbye) {
        WireEncoder.goodbye(goodbye) { appendItem(count: $0, writingWith: $1) }
    }

    package mutating func append(_ invalidation: WireInvalidation) {
        WireEncoder.invalidation(invalidation) { appendItem(count: $0, writingWith: $1) }
    }

    package mutating func append(cancel id: UInt64) {
        WireEncoder.cancel(id: id) { appendItem(count: $0, writingWith: $1) }
    }

    package mutating func append(acknowledgedChunks count: Int) {
        WireEncoder.acknowledge(chunks: count) { appendItem(count: $0, writingWith: $1) }
    }

    package mutating func append(chunk: UnsafeRawBufferPointer, id: UInt64, isResponse: Bool) {
        WireEncoder.chunk(id: id, isResponse: isResponse, bytes: chunk) { appendItem(count: $0, writingWith: $1) }
    }

    /// Removes and returns all frames. See ``takeBlock(reading:)``.
    package mutating func take(reading: ClockReading) -> ByteBuffer {
        var all = takeBlock(reading: reading)
        while !isEmpty {
            all.writeImmutableBuffer(takeBlock(reading: reading))
        }
        return all
    }

    /// Removes and returns the oldest frames, up to about ``blockBytes``, and writes the clock reading into their headers. The
    /// headers are written last, so that a frame's clock reading is never older than the stamps in that frame.
    mutating func takeBlock(reading: ClockReading) -> ByteBuffer {
        if var block = fullBlocks.popFirst() {
            fullBlockBytes -= block.buffer.readableBytes
            Self.writeHeaders(into: &block.buffer, frameStarts: block.frameStarts, reading: reading)
            return block.buffer
        }
        // Avoid a copy, because every small request takes this path.
        Self.writeHeaders(into: &buffer, frameStarts: frameStarts, reading: reading)
        let taken = buffer
        // Leave room for the authentication tag of an encrypted frame.
        let sealedBytes = taken.readableBytes + AESGCM.tagBytes
        capacityHint = max(Self.capacityMin, min(sealedBytes, WireLimits.frameBytesTarget))
        buffer = ByteBuffer()
        frameStarts.removeAll(keepingCapacity: true)
        return taken
    }

    /// Reuses the buffer of frames that have been sent.
    mutating func reuse(_ sent: consuming ByteBuffer) {
        if frameStarts.isEmpty {
            buffer = sent
        }
    }

    private static func writeHeaders(into buffer: inout ByteBuffer, frameStarts: [Int], reading: ClockReading) {
        for (index, start) in frameStarts.enumerated() {
            let end = index + 1 < frameStarts.count ? frameStarts[index + 1] : buffer.writerIndex
            buffer.withVeryUnsafeMutableBytes { bytes in
                guard let base = bytes.baseAddress else { return }
                WireEncoder.writeHeader(into: base + start, frameBytes: end - start, reading: reading)
            }
        }
    }

    /// Appends an item of `count` bytes, which `write` must initialize. This starts a new block or frame if the current one is full.
    private mutating func appendItem(count: Int, writingWith write: (UnsafeMutableRawPointer) -> Void) {
        if buffer.readableBytes >= Self.blockBytes {
            finishBlock()
        }
        if frameStarts.isEmpty {
            buffer.clear(minimumCapacity: capacityHint)
            startFrame()
        } else if !frameHasRoom(for: count) {
            startFrame()
        }

        frameItemCount += 1
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { bytes in
            guard let base = bytes.baseAddress else { return 0 }
            write(base)
            return count
        }
    }

    private func frameHasRoom(for count: Int) -> Bool {
        let frameBytes = buffer.writerIndex - frameStart
        return frameBytes + count <= WireLimits.frameBytesTarget && frameItemCount < WireLimits.frameItemsTarget
    }

    private mutating func startFrame() {
        frameStart = buffer.writerIndex
        frameItemCount = 0
        frameStarts.append(frameStart)
        buffer.writeRepeatingByte(0, count: WireEncoder.headerBytes)
    }

    private mutating func finishBlock() {
        fullBlockBytes += buffer.readableBytes
        fullBlocks.append(Block(buffer: buffer, frameStarts: frameStarts))
        buffer = ByteBuffer()
        frameStarts = []
    }
}
