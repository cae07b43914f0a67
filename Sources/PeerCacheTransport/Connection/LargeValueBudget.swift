internal import DequeModule
internal import PeerCacheCore

/// The memory budget for large values. It tracks the bytes in use and the senders that are waiting for a reservation.
struct LargeValueBudget {
    /// The bytes that are reserved or belong to values that are being sent.
    var bytes = 0
    var waiting = Deque<PendingReservation>()
    /// Whether `grantReservations()` is running. Further calls then return at once, because the running call processes the whole queue.
    var isGranting = false

    var isEmpty: Bool { bytes == 0 && waiting.isEmpty }

    /// The total size of the waiting values that only this queue keeps in memory.
    var retainedBytes: Int {
        var total = 0
        for reservation in waiting where reservation.isRetainedByQueue {
            total += reservation.bytes
        }
        return total
    }

    /// Whether `additional` bytes fit into the budget. If no memory is in use, a value of any size fits.
    func fits(_ additional: Int, in bytesMax: Int) -> Bool {
        bytes == 0 || bytes + additional <= bytesMax
    }

    mutating func take(_ reservationID: ReservationID) -> PendingReservation? {
        guard let index = waiting.firstIndex(where: { $0.id == reservationID }) else { return nil }
        return waiting.remove(at: index)
    }

    /// Removes and returns expired reservations. If abandoned reservations exceed `abandonedBytesMax`, the oldest are removed too.
    mutating func removeExpired(now: MonotonicTime, abandonedBytesMax: Int) -> [PendingReservation] {
        var expired: [PendingReservation] = []
        var kept = Deque<PendingReservation>()
        var abandonedBytes = 0
        // Start with the newest, so that the oldest abandoned reservations are the ones that exceed the limit.
        for reservation in waiting.reversed() {
            let wasAbandoned = reservation.isAbandoned?() == true
            if wasAbandoned {
                abandonedBytes += reservation.bytes
            }
            let isDisplaced = wasAbandoned && abandonedBytes > abandonedBytesMax
            if reservation.deadline <= now || isDisplaced {
                expired.append(reservation)
            } else {
                kept.prepend(reservation)
            }
        }
        waiting = kept
        return expired
    }
}

/// A sender that is waiting for memory in a ``LargeValueBudget``.
struct PendingReservation {
    let id: ReservationID
    let bytes: Int
    /// Whether the value would be freed if it were not in this queue. The total size of such values is limited.
    let isRetainedByQueue: Bool
    /// Returns whether the caller has stopped waiting. `nil` if the caller never abandons the value. Called under the lock.
    var isAbandoned: (@Sendable () -> Bool)?
    let deadline: MonotonicTime
    /// Called with `nil` when the memory is reserved, or with the reason why it will not be.
    let completion: @Sendable (PeerCallError?) -> Void
}

/// Identifies a reservation. A request uses a number from a local counter, and a response uses the ID of the request that it answers.
enum ReservationID: Hashable, Sendable {
    case call(UInt64)
    case response(UInt64)
}
