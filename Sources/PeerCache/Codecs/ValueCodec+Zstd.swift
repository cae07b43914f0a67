internal import PeerCacheEngine
#if Zstd
internal import CZstd

extension ValueCodec {
    /// The same codec with its bytes compressed by Zstandard (level 1), where that makes them smaller. Needs the package trait `Zstd` and libzstd.
    ///
    /// Text and JSON of a few kilobytes come out at a third to a half. Each read that no near copy answers decompresses the value, which
    /// takes a microsecond or two for a kilobyte.
    /// - Parameters:
    ///   - bytesMin: shorter values stay as they are: compressing them gains little.
    ///   - inflatedMax: the most bytes that a value may have before compression. Longer values are stored uncompressed. If compressed bytes
    ///     claim to expand to more, they are refused, so that they cannot exhaust the memory.
    public func compressed(above bytesMin: Int = 512, inflatedMax: Int = 64 << 20) -> ValueCodec {
        // A version stays in front, where all peers read it.
        let head = isVersioned ? 8 : 0
        var codec = ValueCodec(
            name: name + "+zstd",
            encode: { value in
                let bytes = try self.encode(value)
                return Zstandard.compress(bytes, behind: head, bytesMin: bytesMin, inflatedMax: inflatedMax) ?? bytes
            },
            decode: { bytes in try self.decode(try Zstandard.inflate(bytes, behind: head, inflatedMax: inflatedMax) ?? bytes) })
        codec.isVersioned = isVersioned
        return codec
    }
}

/// Bytes that should be a compressed value are none, or become longer than allowed.
struct NotCompressed: Error { let reason: String }

private enum Zstandard {
    /// Each compressed value begins with them. A value that does so by itself is always compressed, so that the two are told apart.
    private static let mark: [UInt8] = [0x28, 0xb5, 0x2f, 0xfd]

    /// Nil: it stays as it is.
    static func compress(_ bytes: ByteBuffer, behind head: Int, bytesMin: Int, inflatedMax: Int) -> ByteBuffer? {
        let body = bytes.readableBytesView.dropFirst(head), isMarked = body.starts(with: mark)
        guard body.count <= inflatedMax, isMarked || body.count >= max(1, bytesMin) else { return nil }
        var result = ByteBuffer()
        result.reserveCapacity(head + ZSTD_compressBound(body.count))
        result.writeBytes(bytes.readableBytesView.prefix(head))
        let count = body.withUnsafeBytes { body in
            result.writeWithUnsafeMutableBytes(minimumWritableBytes: ZSTD_compressBound(body.count)) { space in
                let count = contexts.with {
                    ZSTD_compressCCtx($0.compressing, space.baseAddress, space.count, body.baseAddress, body.count, 1)
                }
                return ZSTD_isError(count) == 0 ? count : 0
            }
        }
        guard count > 0, isMarked || count < body.count else { return nil }
        return result
    }

    /// Nil: it was not compressed.
    static func inflate(_ bytes: ByteBuffer, behind head: Int, inflatedMax: Int) throws -> ByteBuffer? {
        let body = bytes.readableBytesView.dropFirst(head)
        guard body.starts(with: mark) else { return nil }
        return try body.withUnsafeBytes { body in
            let size = ZSTD_getFrameContentSize(body.baseAddress, body.count)
            guard size <= UInt64(clamping: inflatedMax) else {
                throw NotCompressed(reason: "a compressed value of unknown length, or of more than \(inflatedMax) bytes")
            }
            var result = ByteBuffer()
            result.reserveCapacity(head + Int(size))
            result.writeBytes(bytes.readableBytesView.prefix(head))
            let count = result.writeWithUnsafeMutableBytes(minimumWritableBytes: Int(size)) { space in
                let count = contexts.with { ZSTD_decompressDCtx($0.inflating, space.baseAddress, Int(size), body.baseAddress, body.count) }
                return ZSTD_isError(count) == 0 ? count : 0
            }
            guard count == Int(size) else { throw NotCompressed(reason: "a compressed value is damaged") }
            return result
        }
    }

    // MARK: Contexts

    /// The library's working memory, some hundred kilobytes for each value that is being compressed.
    private struct Context: @unchecked Sendable {  // unchecked: one thread at a time has it, as `Contexts.with` takes it out of the list
        let compressing = ZSTD_createCCtx()
        let inflating = ZSTD_createDCtx()

        func free() {
            ZSTD_freeCCtx(compressing)
            ZSTD_freeDCtx(inflating)
        }
    }

    /// Kept, as making one takes longer than compressing a small value.
    private final class Contexts: Sendable {
        private static let keptMax = 16
        private let idle = Lock<[Context]>([])

        func with<Result>(_ body: (Context) -> Result) -> Result {
            let context = idle.withLock { $0.popLast() } ?? Context()
            defer {
                let isKept = idle.withLock { idle in
                    if idle.count < Self.keptMax { idle.append(context) } else { return false }
                    return true
                }
                if !isKept { context.free() }
            }
            return body(context)
        }
    }
    private static let contexts = Contexts()
}
#endif
