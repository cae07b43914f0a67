/// The owner's side of ``BatchWriter``, for batches from this peer and from others.
extension KeyOwner {
    /// Performs one write of a batch without waiting. The caller must then wait for the readers of the whole batch.
    /// - Parameter lockToken: The token of a transaction. The write then succeeds only under that transaction's lock, and releases it.
    /// - Returns: Nil if the write has to wait, in which case the key stays locked.
    func writeInBatch(_ write: Write, to key: HashedKey, lockToken: UInt64?) -> Stored? {
        var write = write
        write.isBatched = true
        if let lockToken {
            guard !isWaitingForRenewal(key, lockedBy: lockToken) else { return nil }
            write.versionedValue = VersionedValue(found: nil, latestKnownStamp: VersionedValue.overwriteStamp, updateLock: lockToken)
            // The lock already keeps a late request from overwriting newer data. A refusal by the fence would release that lock.
            write.start = .zero
        }
        return writeNow(write, to: key)
    }
}
