/// Divides a peer's `memory` setting among its components.
///
/// An eighth is reserved for near caching and another eighth for buffers, and the store gets the rest. The near cache also borrows from
/// the store (``NearLoan``). The limits of the individual queues scale with the total. They are upper bounds, and are not subtracted from
/// the store's share.
package struct MemoryBudget: Sendable {
    private static let mebibyte = 1 << 20
    private static let nearEntryBytesMin = 128
    private static let nearEntriesMin = 16
    private static let smallLoanBytesMax = 18 * mebibyte
    private static let invalidationLogBytesMax = 2 * mebibyte
    private static let outboxBytesMin = mebibyte
    private static let outboxBytesMax = 16 * mebibyte
    /// This is enough for fifty callers with 10 kB values, including replication.
    private static let outboundBytesMin = mebibyte

    private let totalBytes: Int

    package init(totalBytes: Int) {
        self.totalBytes = totalBytes
    }

    // MARK: The main shares

    /// The memory that the near cache and the sharer directory have together.
    private var nearCachingBytes: Int { totalBytes / 8 }
    package var bufferBytes: Int { totalBytes / 8 }
    package var storeBytes: Int { totalBytes - nearCachingBytes - bufferBytes }
    /// The size of the largest value that the store's share allows.
    package var valueBytesMax: Int { storeBytes / 8 }

    // MARK: Near caching

    /// The memory for the sharer directory, which records which peers near-cache each key. The directory gets the smaller part, because it
    /// needs only 32 bytes to track a near-cache entry of a few hundred bytes.
    var sharerBytes: Int { totalBytes / 64 }
    var nearBytes: Int { nearCachingBytes - sharerBytes }
    var nearEntriesMax: Int { max(Self.nearEntriesMin, nearBytes / Self.nearEntryBytesMin) }
    /// The most that the near cache borrows. The allocator may keep what it gives back, so a larger loan could exceed the rule for
    /// containers. The rule's fixed allowance leaves room for more if `memory` is small. The `footprint` benchmark checks that.
    var nearLoanBytesMax: Int {
        let smallLoanBytes = min(totalBytes * 3 / 10, Self.smallLoanBytesMax)
        return max(totalBytes / 8, smallLoanBytes)
    }

    // MARK: Queues

    var pendingRemovalBytes: Int { totalBytes / 16 }
    var nearValidationBytes: Int { totalBytes / 64 }
    var journalBytes: Int { totalBytes / 64 }
    var invalidationLogBytes: Int { min(totalBytes / 64, Self.invalidationLogBytesMax) }

    /// The memory for each queue of changes that wait for the tier or for another region.
    package var outboxBytes: Int {
        let share = min(totalBytes / 16, Self.outboxBytesMax)
        return max(Self.outboxBytesMin, share)
    }

    /// The memory for the messages that wait to be sent on each connection.
    package var outboundBytes: Int { max(Self.outboundBytesMin, totalBytes / 16) }
}
