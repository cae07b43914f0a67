import PeerCache

extension LockedKeys {
    /// Writes one key as a transaction does, with a compare-and-set if its lock was lost.
    func write(_ change: ByteCache.Change, to key: [UInt8]) async throws {
        if try await !writeIfLocked(change, to: key) { try await writeWithoutLock(change, to: key) }
    }
}
