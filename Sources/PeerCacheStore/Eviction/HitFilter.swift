internal import Synchronization

/// Tells lock-free readers which hits would change the eviction order. A reader takes the shard's lock only to record such a hit.
struct HitFilter: @unchecked Sendable {  // This is only an address, and the memory there is accessed atomically.
    /// Holds the current era, or one of the special values below.
    let word: UnsafeMutablePointer<Atomic<UInt32>>

    /// Special values of `word`. They are above 255, so they cannot be confused with an ``EraClock`` reading.
    private static let eachHit: UInt32 = 256
    private static let unsaturated: UInt32 = 257

    /// Asks readers to report only an entry's first hit in this era of the ``EraClock``.
    func setFirstHit(inEra era: UInt8) {
        word.pointee.store(UInt32(era), ordering: .relaxed)
    }

    /// Asks readers to report every hit.
    func setEachHit() {
        word.pointee.store(Self.eachHit, ordering: .relaxed)
    }

    /// Asks readers to report hits on entries whose frequency counter is not yet saturated.
    func setUnsaturated() {
        word.pointee.store(Self.unsaturated, ordering: .relaxed)
    }

    /// Returns whether a hit on an entry with this status must be reported.
    func shouldRecordHit(_ status: EntryRef.Status) -> Bool {
        let filter = word.pointee.load(ordering: .relaxed)
        if filter < Self.eachHit {
            return UInt32(status.era) != filter
        }
        return filter == Self.eachHit || PolicyState.afterHit(status.state.bits) != nil
    }
}
