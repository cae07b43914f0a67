/// Decides how the owner answers a read if the key's value has expired.
package enum ExpiredRead: Hashable, Sendable {
    /// Respond with the expired value.
    case serveStale
    /// Wait for the load, and respond with the expired value if the load fails or exceeds this timeout. `nil` means no timeout.
    case wait(Duration?)

    /// - Parameters:
    ///   - progress: The state of the key's load. If no load is running, one is about to start.
    ///   - softTimeout: How long reads wait for the loader, counted from the load's start. A read that arrives after that does not wait.
    package init(_ progress: LoadCoalescer.Progress, softTimeout: Duration?) {
        let elapsed: Duration
        switch progress {
        case .paused:
            self = .serveStale
            return
        case .none:
            elapsed = .zero
        case .running(let duration):
            elapsed = duration
        }

        guard let softTimeout else {
            self = .wait(nil)
            return
        }
        if elapsed < softTimeout {
            self = .wait(softTimeout - elapsed)
        } else {
            self = .serveStale
        }
    }
}
