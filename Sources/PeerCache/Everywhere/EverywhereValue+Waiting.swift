internal import PeerCacheEngine

/// The operations that wait for a load: waiting for the first value, and reloading.
extension EverywhereValue {
    /// How long a reload waits for the other instances to acknowledge the new value.
    private static let ackTimeout = TimeSpan.seconds(15)

    // MARK: Waiting for the first value

    func waitUntilLoaded(timeout: Duration) async throws {
        if let failure {
            throw failure
        }
        if stamp > .zero {
            return
        }
        func deadline(after duration: Duration) -> MonotonicTime {
            let clamped = min(max(.zero, duration), Self.year)
            return ClusterClock.monotonicNow + TimeSpan(clamped)
        }
        func isFinished() -> Bool {
            stamp > .zero || cluster.lifecycle.isStopped || cluster.tasks.isStopped
        }
        let loadDeadline = deadline(after: timeout)
        // Give the peer time to find its cluster first. It can then fetch the value instead of querying the data source.
        let joinDeadline = min(loadDeadline, deadline(after: cluster.requestTimeout))
        let isFinishedEarly = await changes.wait(until: joinDeadline, for: isFinished)
        if !isFinishedEarly {
            try Task.checkCancellation()
            if case .idle = cluster.lifecycle.currentPhase {
                throw PeerCacheError(.notRunning, "The peer is not running. Call `start()` or `run()`, or add it to a ServiceGroup.")
            }
            state.withLock { $0.urgentWaiters += 1 }
            defer { state.withLock { $0.urgentWaiters -= 1 } }
            await changes.wait(until: loadDeadline, for: isFinished)
        }
        if stamp > .zero {
            return
        }
        try Task.checkCancellation()
        if isFinished() {
            throw PeerCacheError(.shuttingDown, "The peer has stopped.")
        }
        throw PeerCacheError(
            .loadTimedOut,
            "The everywhere value \"\(name)\" was not loaded within \(timeout). Check its loader and the peer's discovery.",
            underlying: state.withLock { $0.failure?.error }
        )
    }

    // MARK: Reloading

    func reload() async throws {
        if let failure {
            throw failure
        }
        guard !cluster.isObserver else {
            let message = "An observer cannot reload an everywhere value. Call reload() on a member, or set the peer's `role` to `.peer`."
            throw PeerCacheError(.invalidConfiguration, message)
        }
        try await cluster.lifecycle.waitUntilStarted()
        // A value from another instance may replace our result even though it was loaded earlier, because that instance's clock may be
        // ahead. In that case, load once more. The second result gets a higher stamp than that instance's value.
        var confirmationTime = Self.ackTimeout
        let isSuperseded = try await loadClusterWide(within: &confirmationTime)
        if isSuperseded {
            _ = try await loadClusterWide(within: &confirmationTime)
        }
        guard !state.withLock({ $0.machine.hasIncompatible }) else {
            throw PeerCacheError(
                .indeterminate,
                "Some peers registered \"\(name)\" with a different type or codec. They will reload it at their next refresh."
            )
        }
    }

    /// Loads the value and waits until every instance has it or a newer one.
    /// - Parameter confirmationTime: The time that the reload may still spend waiting for other instances.
    /// - Returns: Whether a value that another instance loaded has superseded this load's result.
    private func loadClusterWide(within confirmationTime: inout TimeSpan) async throws -> Bool {
        let number = state.withLock { $0.machine.reload() }
        defer { state.withLock { $0.machine.endReload() } }
        step()
        try await waitForLoad(number)
        try await waitForAcknowledgements(of: number, within: &confirmationTime)
        return state.withLock { $0.machine.isSuperseded }
    }

    /// Waits until a load has finished, and throws if it has failed.
    private func waitForLoad(_ number: UInt64) async throws {
        await changes.wait {
            if cluster.tasks.isStopped {
                return true
            }
            return state.withLock { $0.machine.status(ofLoad: number) != .unfinished }
        }
        try Task.checkCancellation()
        let (status, failure) = state.withLock { ($0.machine.status(ofLoad: number), $0.failure) }
        guard status != .unfinished, !cluster.tasks.isStopped else {
            throw PeerCacheError(.shuttingDown, "The peer has stopped.")
        }
        guard status == .succeeded else {
            // Report the error of this load. If a later load has also failed, report that load's error instead.
            if let failure, failure.number >= number {
                throw failure.error
            }
            throw PeerCacheError(.indeterminate, "The loader of \"\(name)\" did not produce a value.")
        }
    }

    /// Waits until every instance has the result of a load or a newer value. Subtracts the wait from `confirmationTime`.
    private func waitForAcknowledgements(of number: UInt64, within confirmationTime: inout TimeSpan) async throws {
        let deadline = ClusterClock.monotonicNow + confirmationTime
        let isEverywhere = await changes.wait(until: deadline) {
            if cluster.tasks.isStopped {
                return true
            }
            // Until this peer has joined its cluster, it does not know which instances need the value.
            guard cluster.lifecycle.isRunning else { return false }
            return state.withLock { $0.machine.isEverywhere(number) }
        }
        confirmationTime = deadline - ClusterClock.monotonicNow

        try Task.checkCancellation()
        guard isEverywhere, !cluster.tasks.isStopped else {
            throw PeerCacheError(
                .indeterminate,
                cluster.explain("Some peers have not acknowledged the new value of \"\(name)\". They will receive it once reachable.")
            )
        }
    }
}
