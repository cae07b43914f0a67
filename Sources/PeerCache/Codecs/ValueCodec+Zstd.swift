internal import PeerCacheEngine
#if Zstd
internal import CPeerCacheZstd

extension ValueCodec {
    /// Returns a codec that compresses values with Zstandard (level 1) if that makes them smaller. Requires the `Zstd` trait and libzstd.
    ///
    /// A few kilobytes of text or JSON shrink to between a third and a half of their size. Every read that misses the near cache
    /// decompresses the value, which takes one or two microseconds per kilobyte.
    /// - Parameters:
    ///   - bytesMin: The minimum size to compress, in bytes. Compressing smaller values gains little.
    ///   - inflatedMax: The maximum size to compress, in bytes. Larger values are stored uncompressed. To avoid exhausting memory, the
    ///     codec also refuses to decompress a value to more than this size.
    public func compressed(above bytesMin: Int = 512, inflatedMax: Int = 64 << 20) -> ValueCodec {
        // The source version stays uncompressed at the front, where every peer can read it.
        let headerBytes = isVersioned ? MemoryLayout<UInt64>.size : 0
        var codec = ValueCodec(
            name: name + "+zstd",
            encode: { value in
                let bytes = try self.encode(value)
                return Zstandard.compress(bytes, skipping: headerBytes, bytesMin: bytesMin, inflatedMax: inflatedMax) ?? bytes
            },
            decode: { bytes in
                let inflated = try Zstandard.inflate(bytes, skipping: headerBytes, inflatedMax: inflatedMax)
                return try self.decode(inflated ?? bytes)
            }
        )
        codec.isVersioned = isVersioned
        codec.compressionOffset = headerBytes
        return codec
    }
}

/// The error for a compressed value that is corrupt or exceeds the size limit.
struct DecompressionError: Error {
    let reason: String
}

/// Wraps libzstd for the compressing codec. The first `headerBytes` bytes of a value are never compressed.
enum Zstandard {
    private static let compressionLevel: Int32 = 1
    /// The prefix of every compressed value. A value that happens to start with it is always compressed, so that it is not misread.
    private static let magicNumber: [UInt8] = [0x28, 0xb5, 0x2f, 0xfd]

    /// Returns the compressed value, or nil if it should be stored uncompressed.
    static func compress(_ bytes: ByteBuffer, skipping headerBytes: Int, bytesMin: Int, inflatedMax: Int) -> ByteBuffer? {
        let body = bytes.readableBytesView.dropFirst(headerBytes)
        let startsWithMagic = body.starts(with: magicNumber)
        guard body.count <= inflatedMax, startsWithMagic || body.count >= max(1, bytesMin) else { return nil }
        var result = ByteBuffer()
        result.reserveCapacity(headerBytes + ZSTD_compressBound(body.count))
        result.writeBytes(bytes.readableBytesView.prefix(headerBytes))
        let count = body.withUnsafeBytes { body in
            result.writeWithUnsafeMutableBytes(minimumWritableBytes: ZSTD_compressBound(body.count)) { space in
                let count = contexts.with { context in
                    ZSTD_compressCCtx(context.compressing, space.baseAddress, space.count, body.baseAddress, body.count, compressionLevel)
                }
                return ZSTD_isError(count) == 0 ? count : 0
            }
        }
        guard count > 0, startsWithMagic || count < body.count else { return nil }
        return result
    }

    /// Returns the size that a value declares for its decompressed form, or nil if it is not compressed or the size is implausible.
    static func inflatedByteCount(of bytes: ByteBuffer, skipping headerBytes: Int) -> Int? {
        let body = bytes.readableBytesView.dropFirst(headerBytes)
        guard body.starts(with: magicNumber) else { return nil }
        let size = body.withUnsafeBytes { ZSTD_getFrameContentSize($0.baseAddress, $0.count) }
        return UInt32(exactly: size).map { headerBytes + Int($0) }
    }

    /// Returns the decompressed value, or nil if it is not compressed.
    static func inflate(_ bytes: ByteBuffer, skipping headerBytes: Int, inflatedMax: Int) throws -> ByteBuffer? {
        let body = bytes.readableBytesView.dropFirst(headerBytes)
        guard body.starts(with: magicNumber) else { return nil }
        return try body.withUnsafeBytes { body in
            let size = ZSTD_getFrameContentSize(body.baseAddress, body.count)
            guard size <= UInt64(clamping: inflatedMax) else {
                throw DecompressionError(reason: "The decompressed size is unknown or exceeds \(inflatedMax) bytes.")
            }
            var result = ByteBuffer()
            result.reserveCapacity(headerBytes + Int(size))
            result.writeBytes(bytes.readableBytesView.prefix(headerBytes))
            let count = result.writeWithUnsafeMutableBytes(minimumWritableBytes: Int(size)) { space in
                let count = contexts.with { context in
                    ZSTD_decompressDCtx(context.inflating, space.baseAddress, Int(size), body.baseAddress, body.count)
                }
                return ZSTD_isError(count) == 0 ? count : 0
            }
            guard count == Int(size) else {
                throw DecompressionError(reason: "The compressed value is corrupt.")
            }
            return result
        }
    }

    // MARK: Contexts

    /// The working memory that libzstd needs to process one value at a time. It takes a few hundred kilobytes.
    private struct Context: @unchecked Sendable {  // `ContextPool.with` gives it to only one thread at a time.
        let compressing = ZSTD_createCCtx()
        let inflating = ZSTD_createDCtx()

        func free() {
            ZSTD_freeCCtx(compressing)
            ZSTD_freeDCtx(inflating)
        }
    }

    /// A pool that reuses contexts, because creating a context takes longer than compressing a small value.
    private final class ContextPool: Sendable {
        private static let idleMax = 16
        private let idle = Lock<[Context]>([])

        func with<Result>(_ body: (Context) -> Result) -> Result {
            let context = idle.withLock { $0.popLast() } ?? Context()
            defer { recycle(context) }
            return body(context)
        }

        /// Returns a context to the pool, or frees it if the pool is full.
        private func recycle(_ context: Context) {
            let isPooled = idle.withLock { idle in
                guard idle.count < Self.idleMax else { return false }
                idle.append(context)
                return true
            }
            if !isPooled {
                context.free()
            }
        }
    }

    private static let contexts = ContextPool()
}
#endif
