/// Tracks the requests in flight on a `PeerConnection`, each with its deadline and its waiter. The connection's lock protects the table.
///
/// A request ID consists of a table index and a generation. The generation changes each time the index is reused, so a late response cannot
/// match a newer request. Each connection has its own table, so a response cannot match a request on another connection either.
package struct RequestTable<Waiter> {
    private enum State {
        case free(next: Int)
        case waiting(Waiter)
    }

    private struct Entry {
        var generation: UInt32
        var sentNanoseconds: Int64
        var deadlineNanoseconds: Int64
        var silenceLimit: SilenceLimit?
        var state: State
    }

    private var entries: [Entry] = []
    private var firstFree = -1
    private let countMax: Int
    package private(set) var count = 0

    package init(countMax: Int) {
        self.countMax = countMax
    }

    /// Adds a waiter and returns its new ID, or `nil` if `countMax` requests are in flight. O(1).
    ///
    /// - Parameter ignoresLimit: Whether to exceed `countMax`. The caller must bound the number of such requests.
    package mutating func insert(
        _ waiter: Waiter,
        sentNanoseconds: Int64,
        deadlineNanoseconds: Int64,
        silenceLimit: SilenceLimit? = nil,
        ignoresLimit: Bool = false
    ) -> UInt64? {
        guard count < countMax || ignoresLimit else { return nil }
        count += 1
        var index = entries.count
        if firstFree >= 0, case .free(let next) = entries[firstFree].state {
            index = firstFree
            firstFree = next
            entries[index].sentNanoseconds = sentNanoseconds
            entries[index].deadlineNanoseconds = deadlineNanoseconds
            entries[index].silenceLimit = silenceLimit
            entries[index].state = .waiting(waiter)
        } else {
            entries.append(
                Entry(
                    generation: 1,
                    sentNanoseconds: sentNanoseconds,
                    deadlineNanoseconds: deadlineNanoseconds,
                    silenceLimit: silenceLimit,
                    state: .waiting(waiter)
                )
            )
        }
        return Self.id(index, entries[index].generation)
    }

    package func isWaiting(_ id: UInt64) -> Bool {
        index(of: id) != nil
    }

    /// Removes and returns the request's waiter, or returns `nil` if the ID is stale, unknown or already completed.
    package mutating func take(_ id: UInt64) -> Waiter? {
        guard let index = index(of: id), case .waiting(let waiter) = entries[index].state else { return nil }
        release(index)
        return waiter
    }

    /// Removes and returns the requests that are past their deadline or were sent before `sentBefore`. O(table).
    /// - Parameter silence: An unanswered liveness probe. If given, requests that have exceeded their ``SilenceLimit`` are removed too.
    package mutating func takeExpired(
        nowNanoseconds: Int64,
        sentBefore: Int64,
        silence: SilenceLimit.Silence? = nil
    ) -> [(id: UInt64, waiter: Waiter)] {
        guard count > 0 else { return [] }
        var expired: [(UInt64, Waiter)] = []
        for index in entries.indices {
            let hasTimedOut = entries[index].deadlineNanoseconds <= nowNanoseconds || entries[index].sentNanoseconds < sentBefore
            let isAbandoned = silence.flatMap { entries[index].silenceLimit?.isExceeded(by: $0, now: nowNanoseconds) } ?? false
            if hasTimedOut || isAbandoned, case .waiting(let waiter) = entries[index].state {
                expired.append((Self.id(index, entries[index].generation), waiter))
                release(index)
            }
        }
        return expired
    }

    /// Whether a probe is needed because the peer has been silent for a quarter of some request's ``SilenceLimit``. O(table).
    package func needsProbe(lastReceived: Int64, now: Int64) -> Bool {
        count > 0 && entries.contains { $0.silenceLimit?.needsProbe(lastReceived: lastReceived, now: now) == true }
    }

    /// Removes and returns all waiters when the connection closes.
    package mutating func takeAll() -> [Waiter] {
        var all: [Waiter] = []
        for index in entries.indices {
            if case .waiting(let waiter) = entries[index].state {
                all.append(waiter)
                release(index)
            }
        }
        return all
    }

    private mutating func release(_ index: Int) {
        entries[index].generation = entries[index].generation == .max ? 1 : entries[index].generation + 1
        entries[index].state = .free(next: firstFree)
        entries[index].silenceLimit = nil
        firstFree = index
        count -= 1
    }

    private func index(of id: UInt64) -> Int? {
        let index = Int(id & 0xFFFF_FFFF) - 1
        guard entries.indices.contains(index), entries[index].generation == UInt32(id >> 32) else { return nil }
        if case .free = entries[index].state {
            return nil
        }
        return index
    }

    /// Returns a nonzero ID, because 0 on the wire means that no response is expected.
    private static func id(_ index: Int, _ generation: UInt32) -> UInt64 {
        UInt64(generation) << 32 | UInt64(index + 1)
    }
}
