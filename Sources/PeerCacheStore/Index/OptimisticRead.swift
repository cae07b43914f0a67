internal import PeerCacheCore

/// The result of an optimistic read, with a snapshot of the entry's header if the key was found.
struct OptimisticRead {
    enum Outcome {
        case hit
        case miss
        /// The read must be repeated under the shard's lock.
        case needsLock
    }

    var outcome: Outcome
    var handle: UInt32 = 0
    var valueBytes: UInt32 = 0
    var expiry = Tick(0)
    var clock = ClockReading.zero
    var origin: UInt32 = 0
    var status = EntryRef.Status(bits: 0)

    private var state: EntryRef.State { status.state }

    func isUnreadable(at now: Tick) -> Bool {
        state.isTombstone || (state.expires && now.isAtOrAfter(expiry))
    }

    var info: EntryInfo {
        EntryInfo(
            stamp: Stamp(clock: clock, origin: origin),
            expiry: state.expires ? expiry : nil,
            valueBytes: Int(valueBytes),
            kind: state.isTombstone ? .removal : .value,
            isLoaded: status.isLoaded
        )
    }
}
