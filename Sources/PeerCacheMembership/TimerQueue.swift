internal import HeapModule
internal import PeerCacheCore

/// The gossip machine's timers, ordered by deadline and then by the order in which they were added.
///
/// Timers cannot be cancelled. Instead, an action carries a generation number, and the machine ignores the action if that number is outdated.
struct TimerQueue<Action: Sendable>: Sendable {
    private struct Timer: Comparable, Sendable {
        var deadline: MonotonicTime
        var order: UInt64
        var action: Action

        static func < (left: Timer, right: Timer) -> Bool {
            (left.deadline, left.order) < (right.deadline, right.order)
        }

        static func == (left: Timer, right: Timer) -> Bool {
            left.order == right.order
        }
    }

    private var heap = Heap<Timer>()
    private var lastOrder: UInt64 = 0

    var earliest: MonotonicTime? { heap.min?.deadline }

    mutating func add(_ action: Action, at deadline: MonotonicTime) {
        lastOrder &+= 1
        heap.insert(Timer(deadline: deadline, order: lastOrder, action: action))
    }

    mutating func popDue(at now: MonotonicTime) -> Action? {
        guard let earliest, earliest <= now else { return nil }
        return heap.popMin()?.action
    }

    /// Postpones every timer.
    mutating func delayAll(by delay: TimeSpan) {
        let delayed = heap.unordered.map { timer in
            Timer(deadline: timer.deadline + delay, order: timer.order, action: timer.action)
        }
        heap = Heap(delayed)
    }
}
