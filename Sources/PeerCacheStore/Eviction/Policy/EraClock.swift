/// A coarse clock for approximate LRU. A new *era* begins every `entries / 16` inserts, where `entries` is the shard's entry count. An
/// entry records the era in which it last moved to the front of its list, so further hits in that era need no write.
///
/// Eras are measured in inserts because the order only matters when an insert has to evict something. If an era were a fixed time interval,
/// a busy cache could replace all its entries within one era. Hits would then never move an entry, and LRU would degrade to FIFO.
package struct EraClock {
    /// The clock wraps around after this many eras.
    static let eraCount = 256
    /// An era lasts for `entries >> lengthShift` inserts.
    private static let lengthShift = 4

    package private(set) var era: UInt8 = 0
    private var inserts = 0

    package init() {}

    /// Counts an insert into a shard that has `entries` entries. Returns whether a new era has begun.
    @discardableResult
    package mutating func inserted(entries: Int) -> Bool {
        inserts &+= 1
        guard inserts >= max(1, entries &>> Self.lengthShift) else { return false }
        inserts = 0
        era &+= 1
        return true
    }
}
