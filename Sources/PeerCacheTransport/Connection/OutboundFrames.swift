internal import DequeModule
package import NIOCore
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

    private var fullBlocks = Deque<Block>()
    private var fullBytes = 0
    private var buffer = ByteBuffer()
    /// The offset of the frame that is being filled.
    private var frameStart = 0
    private var frameStarts: [Int] = []
    private var frameItems = 0
    private var capacityHint = 1024
    /// The kind of the last request, for metrics.
    package private(set) var lastKind = RequestKind.get
    /// The trace context to attach to subsequent requests, or empty for none.
    package var trace: [UInt8] = []
    /// The cache name of the last traced request.
    package private(set) var lastCache = ""

    package init() {}

    package var isEmpty: Bool { frameStarts.isEmpty && fullBlocks.isEmpty }
    package var byteCount: Int { fullBytes + buffer.readableBytes }

    package mutating func append(_ request: WireRequest) {
        lastKind = request.kind
        if trace.isEmpty {
            return WireEncoder.request(request) { append($0, $1) }
        }
        lastCache = String(decoding: request.cache, as: UTF8.self)
        let trace = trace
        trace.withUnsafeBytes { bytes in
            var traced = request
            traced.trace = bytes
            WireEncoder.request(traced) { append($0, $1) }
        }
    }

    package mutating func append(_ response: WireResponse) {
        WireEncoder.response(response) { append($0, $1) }
    }

    package mutating func append(_ gossip: GossipMessage) {
        WireEncoder.gossip(gossip) { append($0, $1) }
    }

    mutating func append(encoded item: ByteBuffer) {
        item.withUnsafeReadableBytes { bytes in
            append(bytes.count) { target in
                if let base = bytes.baseAddress {
                    target.copyMemory(from: base, byteCount: bytes.count)
                }
            }
        }
    }

    package mutating func append(_ hello: WireHello) {
        WireEncoder.hello(hello) { append($0, $1) }
    }

    package mutating func append(_ goodbye: Goodbye) {
        WireEncoder.goodbye(goodbye) { append($0, $1) }
    }

    package mutating func append(_ invalidation: WireInvalidation) {
        WireEncoder.invalidation(invalidation) { append($0, $1) }
    }

    package mutating func append(cancel id: UInt64) {
        WireEncoder.cancel(id: id) { append($0, $1) }
    }

    package mutating func append(acknowledgedChunks count: Int) {
        WireEncoder.acknowledge(chunks: count) { append($0, $1) }
    }

    package mutating func append(chunk: UnsafeRawBufferPointer, id: UInt64, isResponse: Bool) {
        WireEncoder.chunk(id: id, isResponse: isResponse, bytes: chunk) { append($0, $1) }
    }

    /// Removes and returns all frames. See ``takeBlock(hlc:)``.
    package mutating func take(hlc: UInt64) -> ByteBuffer {
        var all = takeBlock(hlc: hlc)
        while !isEmpty {
            all.writeImmutableBuffer(takeBlock(hlc: hlc))
        }
        return all
    }

    /// Removes and returns the oldest frames, up to about ``blockBytes``, and writes the clock reading `hlc` into their headers. The
    /// headers are written last, so that a frame's clock reading is never older than the stamps in that frame.
    mutating func takeBlock(hlc: UInt64) -> ByteBuffer {
        if var block = fullBlocks.popFirst() {
            fullBytes -= block.buffer.readableBytes
            Self.writeHeaders(into: &block.buffer, block.frameStarts, hlc)
            return block.buffer
        }
        // Avoid a copy, because every small request takes this path.
        Self.writeHeaders(into: &buffer, frameStarts, hlc)
        let taken = buffer
        // Leave room for the authentication tag of an encrypted frame.
        capacityHint = max(1024, min(taken.readableBytes + AESGCM.tagBytes, WireLimits.frameBytesTarget))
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

    private static func writeHeaders(into buffer: inout ByteBuffer, _ frameStarts: [Int], _ hlc: UInt64) {
        for (index, start) in frameStarts.enumerated() {
            let end = index + 1 < frameStarts.count ? frameStarts[index + 1] : buffer.writerIndex
            buffer.withVeryUnsafeMutableBytes { bytes in
                guard let base = bytes.baseAddress else { return }
                WireEncoder.writeHeader(into: base + start, frameBytes: end - start, hlc: hlc)
            }
        }
    }

    private mutating func append(_ count: Int, _ write: (UnsafeMutableRawPointer) -> Void) {
        if buffer.readableBytes >= Self.blockBytes {
            fullBytes += buffer.readableBytes
            fullBlocks.append(Block(buffer: buffer, frameStarts: frameStarts))
            buffer = ByteBuffer()
            frameStarts = []
        }
        if frameStarts.isEmpty {
            buffer.clear(minimumCapacity: capacityHint)
        }
        if frameStarts.isEmpty || buffer.writerIndex - frameStart + count > WireLimits.frameBytesTarget
            || frameItems >= WireLimits.frameItemsTarget
        {
            frameStart = buffer.writerIndex
            frameItems = 0
            frameStarts.append(frameStart)
            buffer.writeRepeatingByte(0, count: WireEncoder.headerBytes)
        }
        frameItems += 1
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { bytes in
            guard let base = bytes.baseAddress else { return 0 }
            write(base)
            return count
        }
    }
}
