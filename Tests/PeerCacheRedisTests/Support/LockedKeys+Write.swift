import PeerCache

extension LockedKeys {
    /// Writes one key the way a transaction does, falling back to a compare-and-set if the key's lock was lost.
    func write(_ change: ByteCache.Change, to key: [UInt8]) async throws {
        if try await !writeIfLocked(change, to: key) { try await writeWithoutLock(change, to: key) }
    }
}
