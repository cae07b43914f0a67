/// Computes the layout of a key and its content (tags and value). They share one chunk if they fit into 4,096 bytes, or else form a chain.
///
/// A single chunk is `keyLength UInt16 | key | content`. A chain starts with `keyLength UInt16 | 0 UInt16 | next UInt32 | key | part`, and
/// continues with pieces of `next UInt32 | part`. All pieces but the last are full.
struct ChunkLayout {
    static let headerBytes = 2
    static let chainHeaderBytes = 8
    /// The position of `next` in a chain's first chunk.
    static let firstLinkOffset = 4
    static let pieceHeaderBytes = 4
    /// The number of content bytes in a full piece.
    static let contentBytesPerPiece = SizeClass.chunkMax - pieceHeaderBytes

    var keyBytes: Int
    var contentBytes: Int

    /// Reads the key's length from an entry's first chunk. The caller must hold the shard's lock.
    static func keyBytes(inChunkAt address: UnsafeRawPointer) -> Int {
        Int(address.load(as: UInt16.self))
    }

    /// Extracts the key's length from the first word of an entry's first chunk.
    static func keyBytes(inFirstWord word: UInt64) -> Int {
        Int(UInt16(truncatingIfNeeded: word))
    }

    /// The size that a single chunk would need.
    private var singleChunkBytes: Int { Self.headerBytes + keyBytes + contentBytes }

    var isChain: Bool { singleChunkBytes > SizeClass.chunkMax }

    var firstClass: UInt8 { SizeClass.chunk(min(singleChunkBytes, SizeClass.chunkMax)) }

    /// The number of content bytes in the first chunk.
    var firstContentBytes: Int { isChain ? SizeClass.chunkMax - Self.chainHeaderBytes - keyBytes : contentBytes }
    /// The number of pieces after the first chunk.
    var pieceCount: Int { (contentBytes - firstContentBytes + Self.contentBytesPerPiece - 1) / Self.contentBytesPerPiece }
    /// The size class of a chain's last piece.
    var lastClass: UInt8 {
        let fullPieceCount = pieceCount - 1
        let lastContentBytes = contentBytes - firstContentBytes - fullPieceCount * Self.contentBytesPerPiece
        return SizeClass.chunk(Self.pieceHeaderBytes + lastContentBytes)
    }

    var charge: Int {
        guard isChain else {
            return SizeClass.bytes(firstClass)
        }
        return pieceCount * SizeClass.chunkMax + SizeClass.bytes(lastClass)
    }
}
