/// Records the operations on one key and checks that they are linearizable. The key is modelled as a register that may lose its value at
/// any time, because a cache may evict it.
///
/// The check is a depth-first search for a valid order of the operations. To avoid repeating work, it remembers each state that it has
/// visited, where a state is the set of completed operations and the current value. See Wing and Gong, "Testing and Verifying Concurrent
/// Objects", 1993, and Lowe, "Testing for Linearizability", 2017.
package struct RegisterHistory: Sendable {
    package enum Action: Hashable, Sendable {
        /// A write of a unique value, or a removal if the value is nil.
        case write(Int?)
        /// A hit. Misses are not recorded, because a cache may always miss.
        case read(Int)
    }

    package struct Event: Hashable, Sendable {
        package var action: Action
        package var start: Int64
        /// The completion time, or `Int64.max` if it is unknown whether or when the operation took effect.
        package var end: Int64

        package init(_ action: Action, start: Int64, end: Int64) {
            self.action = action
            self.start = start
            self.end = end
        }
    }

    package var events: [Event] = []
    /// The search gives up after this many steps, which counts as a failure.
    package static let stepsMax = 200_000

    package init() {}

    private struct State: Hashable {
        var done: UInt64
        var value: Int?
    }

    /// Whether the events can be put in a sequential order in which every hit returns the value of the latest write. Each event must take
    /// effect between its start and end times. A history of more than 63 events cannot be checked, so the result is always false for such a
    /// history.
    package var isLinearizable: Bool {
        guard events.count < 64 else { return false }
        let completed = events.indices.reduce(UInt64(0)) { events[$1].end < .max ? $0 | 1 << UInt64($1) : $0 }
        var seen: Set<State> = []  // Never iterated, to keep runs deterministic.
        var stack = [State(done: 0, value: nil)]
        var steps = 0
        while let state = stack.popLast() {
            if state.done & completed == completed {
                return true
            }
            guard seen.insert(state).inserted else { continue }
            steps += 1
            if steps > Self.stepsMax {
                return false
            }
            // Choose the next event from those that remain. An event cannot be next if another remaining event ended before it started.
            var limit = Int64.max
            for index in events.indices where state.done >> UInt64(index) & 1 == 0 {
                limit = min(limit, events[index].end)
            }
            for index in events.indices where state.done >> UInt64(index) & 1 == 0 && events[index].start <= limit {
                let done = state.done | 1 << UInt64(index)
                switch events[index].action {
                case .write(let value):
                    stack.append(State(done: done, value: value))
                case .read(let value):
                    if state.value == value {
                        stack.append(State(done: done, value: value))
                    }
                }
            }
        }
        return false
    }
}
