/// Computes the layout of a key and its content (tags and value). They share one chunk if they fit into 4,096 bytes, or else form a chain.
///
/// A single chunk is `keyLength UInt16 | key | content`. A chain starts with `keyLength UInt16 | 0 UInt16 | next UInt32 | key | part`, and
/// continues with pieces of `next UInt32 | part`. All pieces but the last are full.
struct ChunkLayout {
    static let header = 2
    static let chainHeader = 8
    static let pieceHeader = 4
    static let piecePart = SizeClass.chunkMax - pieceHeader

    var keyBytes: Int
    var contentBytes: Int

    @inline(__always)
    var isChain: Bool { Self.header + keyBytes + contentBytes > SizeClass.chunkMax }

    @inline(__always)
    var firstClass: UInt8 { isChain ? SizeClass.chunk(SizeClass.chunkMax) : SizeClass.chunk(Self.header + keyBytes + contentBytes) }

    /// The number of content bytes in the first chunk.
    var firstPart: Int { isChain ? SizeClass.chunkMax - Self.chainHeader - keyBytes : contentBytes }
    /// The number of pieces after the first chunk.
    var pieces: Int { (contentBytes - firstPart + Self.piecePart - 1) / Self.piecePart }
    /// The size class of a chain's last piece.
    var lastClass: UInt8 { SizeClass.chunk(contentBytes - firstPart - (pieces - 1) * Self.piecePart + Self.pieceHeader) }

    @inline(__always)
    var charge: Int {
        guard isChain else {
            return SizeClass.bytes(firstClass)
        }
        return pieces * SizeClass.chunkMax + SizeClass.bytes(lastClass)
    }
}
