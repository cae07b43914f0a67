/// The memory that an unfinished write has allocated so far. The write releases the lock between attempts, but keeps this memory.
/// Otherwise, a large value might never get all its pieces.
struct PendingWrite: Sendable {
    /// The handle of the entry's header, or 0 if it has not been allocated.
    var entry: UInt32 = 0
    /// The first chunk, which is the only one unless the value is long.
    var chunk: UInt32 = 0
    /// The head of the chain of further pieces, which are allocated from last to first.
    var firstPiece: UInt32 = 0
    var pieceCount = 0

    var isEmpty: Bool { entry == 0 && chunk == 0 && firstPiece == 0 }
}
