/// The input and the result of the write path in `KeyOwner+Writes.swift`.
extension KeyOwner {
    /// The parameters of a write at the owner.
    package struct Write {
        package var content: Content
        /// The remote caller's deadline in cluster time, or `nil` for a local caller. The owner refuses the write after this
        /// time. Otherwise, an owner that resumes after a pause could apply old requests. These would overwrite writes that the next owner
        /// has acknowledged in the meantime.
        package var writeLimit: WallTime?
        /// The time at which a remote caller began this attempt. It is zero if the ``WriteFence`` does not apply to the write.
        var start = Stamp.zero
        /// For an update, the state of the key from which the new value was computed.
        package var versionedValue: VersionedValue?
        /// For a journal replay, the stamp of the journaled write. The replay removes the key's entry only if it is older than this stamp.
        package var olderThan: Stamp?
        /// Whether other regions are not notified. This applies to a write from another region, because that region notifies all others.
        package var staysInRegion = false
        /// The member that has requested the write. It drops its own near-cache entry, so the write does not wait for that.
        var caller: PeerID?
        /// Whether the write belongs to a batch, which waits for the readers of all its keys at once.
        var isBatched = false

        /// Whether the caller is in this process.
        var isCallerLocal: Bool { writeLimit == nil }

        package init(
            content: Content,
            writeLimit: WallTime? = nil,
            start: Stamp = .zero,
            versionedValue: VersionedValue? = nil,
            olderThan: Stamp? = nil
        ) {
            self.content = content
            self.writeLimit = writeLimit
            self.start = start
            self.versionedValue = versionedValue
            self.olderThan = olderThan
        }
    }

    /// The result of applying a write to the owner's store.
    package struct Stored {
        /// The next step, such as replicating the write or rejecting the request.
        package var step: OwnerWrite.Step
        /// This is set if the write was refused for lack of room, so that a retry would not help.
        package var exceededLimit: MemoryLimit?
        package var stamp = Stamp.zero
        /// The key's replicas, apart from this peer.
        var others: [PeerID] = []
        /// The slot's entry in ``Replicator/takeoverCounts`` just before the write was stored.
        var takeoverCount: UInt8 = 0
        var isRemoval = false
        /// Whether a replica has confirmed the write.
        package var isReplicated = false
        /// Whether the cache requires the tier, and the tier has not confirmed the write.
        var isMissingFromTier = false
        /// The generation of the ownership lease just before the write was stored.
        var leaseGeneration: UInt64 = 0
        /// The write's buffer in the ``ReplicationTracker``. The code that takes it must end the write there.
        var bufferIndex: Int?
        /// The readers that have yet to drop the old value from their near caches.
        var pendingReaders: PendingReaders?
        /// The result of waiting for those readers.
        var readerOutcome = PendingReaders.Outcome.complete

        /// The number of replicas to wait for.
        var confirmationCount: Int {
            guard case .replicate(let count, _) = step else { return 0 }
            return count
        }

        /// Whether the write fails if too few replicas confirm it.
        var requiresConfirmation: Bool {
            guard case .replicate(_, let isRequired) = step else { return false }
            return isRequired
        }

        package var status: ResponseStatus {
            switch step {
            case .replicate:
                .ok
            case .superseded:
                .superseded
            case .tooLate:
                .tooLate
            case .conflict:
                .conflict
            case .refuse:
                .notOwner
            }
        }
    }

    /// The result of waiting for a write's replicas.
    enum WriteOutcome {
        case acknowledged
        case tooFewReplicas
        case leaseLapsed
    }
}
