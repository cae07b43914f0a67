/// Holds the current `Routing`. A membership change replaces it off the hot path. Requests only hold a lock briefly to read it.
package final class RoutingTable: Sendable {
    private let current: Lock<Routing>
    private let changes: ChangeSignal

    init(_ first: Routing, changes: ChangeSignal) {
        current = Lock(first)
        self.changes = changes
    }

    package var routing: Routing { current.withLock { $0 } }

    package func publish(_ routing: Routing) {
        current.withLock { $0 = routing }
        changes.notify()
    }

    /// Waits until the placement's digest differs from `digest`. Returns `false` if the deadline passes first.
    package func waitForChange(of digest: UInt64, deadline: MonotonicTime) async -> Bool {
        await changes.wait(until: deadline) { routing.digest != digest }
    }
}
