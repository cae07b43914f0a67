/// Computes the layout of a key and its content (tags and value). They share one chunk if they fit into 4,096 bytes, or else form a chain.
///
/// A single chunk is `keyLength UInt16 | key | content`. A chain starts with `keyLength UInt16 | 0 UInt16 | next UInt32 | key | part`, and
/// continues with pieces of `next UInt32 | part`. All pieces but the last are full.
struct ChunkLayout {
    /// The bytes before the key in a single chunk.
    static let headerBytes = 2
    /// The bytes before the key in a chain's first chunk.
    static let chainHeaderBytes = 8
    /// The position of `next` in a chain's first chunk.
    static let firstLinkOffset = 4
    /// The bytes before the content in a piece.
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

    /// The size class of the first chunk. A chain's first chunk is always full.
    var firstClass: UInt8 { SizeClass.chunk(min(singleChunkBytes, SizeClass.chunkMax)) }

    /// The number of content bytes in the first chunk.
    var firstContentBytes: Int { isChain ? SizeClass.chunkMax - Self.chainHeaderBytes - keyBytes : contentBytes }
    /// The number of pieces after the first chunk.
    var pieceCount: Int {
        let remainingBytes = contentBytes - firstContentBytes
        return (remainingBytes + Self.contentBytesPerPiece - 1) / Self.contentBytesPerPiece
    }
    /// The size class of a chain's last piece.
    var lastClass: UInt8 {
        let fullPieceCount = pieceCount - 1
        let lastContentBytes = contentBytes - firstContentBytes - fullPieceCount * Self.contentBytesPerPiece
        return SizeClass.chunk(Self.pieceHeaderBytes + lastContentBytes)
    }

    /// The total size of the chunks in bytes, after each is rounded up to its size class.
    var charge: Int {
        guard isChain else {
            return SizeClass.bytes(firstClass)
        }
        // The first chunk is full, and so are all pieces but the last. Together they are as many as there are pieces.
        return pieceCount * SizeClass.chunkMax + SizeClass.bytes(lastClass)
    }
}
