/// Holds the current `Routing`. A membership change replaces it off the hot path.
///
/// Each thread reads its own copy. Copies are created and removed only under the lock of `current`, so once any thread has seen a new
/// routing, no thread can get the old one.
package final class RoutingTable: Sendable {
    private let current: Lock<Routing>
    private let copies = ThreadCopies<Routing>()
    private let changes: ChangeSignal

    init(_ first: Routing, changes: ChangeSignal) {
        current = Lock(first)
        self.changes = changes
    }

    package var routing: Routing { copies.current ?? makeCopy() }

    private func makeCopy() -> Routing {
        current.withLock { current in
            let routing = Routing(placement: current.placement, me: current.me, view: current.view)
            copies.setCurrent(routing)
            return routing
        }
    }

    package func publish(_ routing: Routing) {
        current.withLock { current in
            copies.removeAll()
            current = routing
        }
        changes.notify()
    }

    /// Waits until the placement's digest differs from `digest`. Returns `false` if the deadline passes first.
    package func waitForChange(of digest: UInt64, deadline: MonotonicTime) async -> Bool {
        await changes.wait(until: deadline) { routing.digest != digest }
    }
}
