public import PeerCache

extension CachePeer {
    /// Creates a service that runs `work` on one instance at a time. Add it to the `ServiceGroup` after the peer, on every instance.
    ///
    /// - Parameters:
    ///   - name: The name of the singleton, 1...100 bytes of UTF-8. If it is invalid, a later `run()` of the peer throws.
    ///   - work: Runs until it is cancelled, and must then end within a second. If it returns or throws, it is restarted, possibly on
    ///     another instance. At a graceful shutdown, it has two seconds to return before it is cancelled.
    public func singleton(
        _ name: String,
        work: @escaping @Sendable (SingletonLease) async throws -> Void
    ) -> Singleton {
        singleton(name, shutdownTimeout: SingletonSettings.defaultShutdownTimeout, work: work)
    }

    /// Creates a singleton whose work does not need the lease's fencing token.
    public func singleton(_ name: String, work: @escaping @Sendable () async throws -> Void) -> Singleton {
        singleton(name) { _ in try await work() }
    }

    /// Creates a singleton whose work may continue for `shutdownTimeout` (0...1 h) after a graceful shutdown has begun.
    ///
    /// The instance keeps the lease during that time. The work should finish its current step and return once
    /// `Task.isShuttingDownGracefully` is true. It is cancelled when the timeout has passed.
    public func singleton(
        _ name: String,
        shutdownTimeout: Duration,
        work: @escaping @Sendable (SingletonLease) async throws -> Void
    ) -> Singleton {
        let isValid = shutdownTimeout >= .zero && shutdownTimeout <= SingletonSettings.shutdownTimeoutMax
        validate("singleton", named: name, problem: isValid ? nil : "shutdownTimeout is \(shutdownTimeout); use 0...1 h")
        let timeout = isValid ? shutdownTimeout : SingletonSettings.defaultShutdownTimeout
        let settings = SingletonSettings(shutdownTimeout: timeout)
        return Singleton(name: name, settings: settings, peer: self, work: work)
    }

    /// Creates a singleton with a `shutdownTimeout`, whose work does not need the lease's fencing token.
    public func singleton(
        _ name: String,
        shutdownTimeout: Duration,
        work: @escaping @Sendable () async throws -> Void
    ) -> Singleton {
        singleton(name, shutdownTimeout: shutdownTimeout) { _ in try await work() }
    }
}
