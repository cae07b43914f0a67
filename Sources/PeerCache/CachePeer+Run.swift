internal import PeerCacheEngine
internal import ServiceLifecycle
internal import PeerCacheQuorum

extension CachePeer {
    /// How many times the peer may switch to a new ID because another process uses its ID. One more collision makes `run()` fail.
    private static let newIDsMax = 3

    /// Runs the peer, which listens, joins the cluster and serves requests until ``stop()`` or a graceful shutdown. Call this only once.
    ///
    /// On shutdown, the peer announces that it is leaving and keeps serving for `leaveGrace`. It then waits until other peers have fetched
    /// the values that have no other replica, and have acknowledged its invalidations. That wait lasts at most `handOverTimeout`. If all
    /// other peers are also leaving, the wait ends after three seconds, unless discovery lists a new peer. If the task is cancelled, the
    /// peer leaves immediately and logs how many values were lost.
    ///
    /// - Throws: `.addressUnavailable` with the system's error, `.invalidConfiguration` if a registered cache has invalid options or a
    ///   deployed release build has no variables, `.alreadyRunning`, or `.duplicateIdentity` if the peer's IDs repeatedly collide with
    ///   those of other processes.
    public func run() async throws {
        guard try beginRunning() else { return }
        try await serve(onListening: {})
    }

    /// Runs the peer in the background, for programs without a `ServiceGroup`. Call ``stop()`` at shutdown.
    ///
    /// This returns once the peer is listening. The caches can be used from then on, because operations wait until the peer has found its
    /// cluster. Register the caches first, so that invalid options are reported here. Call either this method or ``run()``, and only once.
    /// Cancelling the calling task does not stop the peer. If the caller belongs to a `ServiceGroup`, the group's graceful shutdown does.
    ///
    /// - Parameter onFailure: Called if the peer fails after this method has returned, for example with `.duplicateIdentity`. The error is
    ///   also logged. A failed peer cannot be restarted, so use this closure to shut the program down.
    /// - Throws: The errors of ``run()`` that occur during startup, such as `.addressUnavailable`. The peer has then stopped.
    public func start(onFailure: @escaping @Sendable (any Error) -> Void = { _ in }) async throws {
        guard try beginRunning() else { return }
        try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
            // `stop()` ends this task.
            Task {
                // The caller is resumed once: when the peer first listens, or when it ends before that.
                var caller = Optional(continuation)
                do {
                    try await serve { caller.take()?.resume() }
                    caller?.resume()
                } catch {
                    if let caller {
                        caller.resume(throwing: error)
                        return
                    }
                    logger.error("Cache peer has failed; restart the process", metadata: [LogKey.error.rawValue: "\(error)"])
                    onFailure(error)
                }
            }
        }
    }

    /// Marks the peer as running. Returns false if ``stop()`` was called first.
    private func beginRunning() throws -> Bool {
        if cluster.lifecycle.start() {
            return true
        }
        if cluster.lifecycle.wasStoppedBeforeRun {
            return false
        }
        if cluster.lifecycle.isStopped {
            throw PeerCacheError(.alreadyRunning, "The peer has already run and stopped. Create a new CachePeer to run again.")
        }
        throw PeerCacheError(
            .alreadyRunning,
            "The peer is already running. If it is in `services`, remove the call to start(). Otherwise, call run() or start() only once."
        )
    }

    /// Runs the peer until it stops. `onListening` is called again whenever the peer restarts with a new ID.
    private func serve(onListening: () -> Void) async throws {
        defer { markStopped() }
        if let error = engine.caches.firstError {
            throw PeerCacheError.converting(error)
        }
        if cluster.lifecycle.isAlone {
            onListening()
            await waitForStopRequest()
            return
        }
        try checkProductionSettings()
        warnOfWeakSecurity()
        try await withAdmin {
            for plugin in engine.plugins.all {
                await plugin.start()
            }
            try await runUntilShutdown(onListening)
        }
    }

    /// Runs the peer, and restarts it with a new ID whenever its ID collides or its clock was ahead.
    private func runUntilShutdown(_ onListening: () -> Void) async throws {
        var newIDCount = 0
        while true {
            switch try await runWithOneID(onListening) {
            case .shutdown:
                return
            case .duplicateID:
                guard newIDCount < Self.newIDsMax else {
                    throw PeerCacheError(
                        .duplicateIdentity,
                        "Another process used this peer's ID \(newIDCount + 1) times. Check whether running machines are being cloned."
                    )
                }
                newIDCount += 1
            case .clockAhead:
                cluster.logger.warning(
                    "Clock was ahead when this peer started; adopting the cluster's time and restarting with an empty store"
                )
            }
            try takeNewID()
        }
    }

    /// Shuts the peer down gracefully, for programs without a `ServiceGroup`. Returns after the peer has handed off the values that only
    /// this peer stores, and has delivered its invalidations. This takes at most `leaveGrace + handOverTimeout` plus a few seconds.
    ///
    /// Stop the code that uses the caches first. This method ignores cancellation and can be called more than once. If you call `stop()`
    /// first, a later ``run()`` or ``start(onFailure:)`` returns immediately.
    public func stop() async {
        if !cluster.lifecycle.requestStop() {
            markStopped()
        }
        await Task { await cluster.lifecycle.waitUntilStopped() }.value  // An unstructured task ignores the caller's cancellation.
    }

    private func waitForStopRequest() async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask { try? await gracefulShutdown() }  // Also returns on cancellation.
            group.addTask { await self.cluster.lifecycle.waitForStopRequest() }
            _ = await group.next()
            group.cancelAll()
        }
    }

    private func markStopped() {
        engine.stop()
        eventBroadcast.finish()
        cluster.lifecycle.signalStopped()
    }

    private enum StopReason: Sendable {
        case shutdown
        /// Another process uses the same ID.
        case duplicateID
        /// This peer's clock is ahead of the cluster's time, so the peer must restart and adopt the cluster's time.
        case clockAhead
    }

    private func runWithOneID(_ onListening: () -> Void) async throws -> StopReason {
        let identity = identity.withLock { $0 }
        let transport = identity.transport
        let address = try await listen(transport)
        cluster.logger.info(
            "Cache peer started",
            metadata: [
                LogKey.cluster.rawValue: "\(configuration.cluster)", LogKey.peer.rawValue: "\(cluster.me)",
                LogKey.address.rawValue: cluster.isObserver ? "none, an observer" : "\(address)",
            ]
        )
        onListening()
        return await withTaskGroup(of: StopReason?.self) { group in
            for job in backgroundJobs(of: identity) {
                group.addTask(executorPreference: LibraryExecutor.current) {
                    await job()
                    return nil
                }
            }
            group.addTask {
                for await _ in identity.duplicates {
                    return .duplicateID
                }
                return nil
            }
            group.addTask {
                for await _ in transport.clockResets {
                    return .clockAhead
                }
                return nil
            }
            group.addTask {
                await self.waitForStopRequest()
                return .shutdown
            }
            // A task that returns nil gives no reason to stop, so keep waiting for one that does.
            var reason = StopReason.shutdown
            for await result in group {
                guard let result else { continue }
                reason = result
                break
            }
            // Stop before cancelling the jobs, because a handoff still needs them.
            await stop(transport, for: reason)
            group.cancelAll()
            return reason
        }
    }

    private func stop(_ transport: PeerTransport, for reason: StopReason) async {
        switch reason {
        case .shutdown where cluster.lifecycle.isKilled:
            await transport.stop(isLeaving: false)
        case .shutdown:
            await leave(transport)
        case .duplicateID, .clockAhead:
            // Make new operations wait for the restart. Do not announce that this peer is leaving. That would retire its ID permanently,
            // and another process may be using the ID.
            cluster.lifecycle.enter(.starting)
            await transport.stop(isLeaving: false)
        }
    }

    /// Returns the jobs that run concurrently while the peer is listening. Each one returns when it is cancelled.
    private func backgroundJobs(of identity: Identity) -> [@Sendable () async -> Void] {
        let updater = engine.updater
        let ownership = engine.ownership
        let replicator = engine.replicator
        let transport = identity.transport
        let jobs: [@Sendable () async -> Void] = [
            { await transport.run() },
            { await updater.followMembers(transport) },
            {
                guard await replicator.lease.waitForAdmission(transport) else { return }
                await ownership.decideAfterSearch(transport)
                await updater.followDiscovery(transport)
            },
            { await ownership.run(transport) },
            {
                for await _ in identity.refutations {
                    updater.rejoinedAfterDeclaredDead()
                }
            },
            { await replicator.run() },
            { await replicator.lease.run(on: self.eventLoopGroup) },
            { await self.runHousekeeping() },
        ]
        return jobs + engine.plugins.all.map { plugin in { await plugin.run() } }
    }

    /// Switches to a new ID. Also empties the store, because another process with the old ID may have written this peer's keys. Operations
    /// that are still in flight will see that this peer no longer owns their keys.
    private func takeNewID() throws {
        let old = cluster.me
        let new = makePeerID()
        let validated = try configuration.validated(me: new)
        engine.updater.startOver(as: new)
        engine.ownership.startOver()
        identity.withLock { $0 = Self.identity(validated.transport, cluster, engine.makeRequestHandler(), eventBroadcast) }
        cluster.logger.warning("Cache peer has a new ID", metadata: [LogKey.peer.rawValue: "\(new)"])
        eventBroadcast.send(.duplicateIdentity(old: old.description, new: new.description)) { [] }
    }

    private func listen(_ transport: PeerTransport) async throws -> PeerAddress {
        do {
            let address = try await transport.start()
            cluster.lifecycle.enter(.discovering(transport, deadline: nil))
            if let view = transport.view {
                engine.updater.update(view: view)
            }
            return address
        } catch let error as BindError {
            if let message = configuration.developmentPortsFailureMessage(lastTried: error.address) {
                throw PeerCacheError(.addressUnavailable, message, underlying: error.underlying)
            }
            let problem = SettingProblem(
                property: configuration.settingNames.bind,
                text: ": cannot listen on \(error.address). Use a free port and an address of this machine."
            )
            throw PeerCacheError(.addressUnavailable, problem, underlying: error.underlying)
        } catch {
            await transport.stop()
            throw PeerCacheError(.invalidConfiguration, "\(error)", underlying: error)
        }
    }
}
