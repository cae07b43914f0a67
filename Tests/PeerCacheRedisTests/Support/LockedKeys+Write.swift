import PeerCache

extension LockedKeys {
    /// Writes one key in the same way that a transaction does. If the key's lock was lost, the write falls back to a compare-and-set.
    func write(_ change: ByteCache.Change, to key: [UInt8]) async throws {
        if try await !writeIfLocked(change, to: key) {
            try await writeWithoutLock(change, to: key)
        }
    }
}
