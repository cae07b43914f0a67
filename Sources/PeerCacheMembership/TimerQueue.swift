internal import HeapModule

/// The gossip machine's timers, ordered by deadline and then by the order in which they were added.
///
/// Timers cannot be cancelled. Instead, a task carries a generation number, and the machine ignores the task if that number is outdated.
struct TimerQueue<Task: Sendable>: Sendable {
    private struct Timer: Comparable, Sendable {
        var deadline: Int64
        var order: UInt64
        var task: Task

        static func < (left: Timer, right: Timer) -> Bool {
            (left.deadline, left.order) < (right.deadline, right.order)
        }

        static func == (left: Timer, right: Timer) -> Bool {
            left.order == right.order
        }
    }

    private var heap = Heap<Timer>()
    private var lastOrder: UInt64 = 0

    var earliest: Int64? { heap.min?.deadline }

    mutating func add(_ task: Task, at deadline: Int64) {
        lastOrder &+= 1
        heap.insert(Timer(deadline: deadline, order: lastOrder, task: task))
    }

    mutating func popDue(at now: Int64) -> Task? {
        guard let earliest, earliest <= now else { return nil }
        return heap.popMin()?.task
    }

    mutating func delayAll(by nanoseconds: Int64) {
        heap = Heap(
            heap.unordered.map { timer in
                let (deadline, overflow) = timer.deadline.addingReportingOverflow(nanoseconds)
                return Timer(deadline: overflow ? .max : deadline, order: timer.order, task: timer.task)
            }
        )
    }
}
