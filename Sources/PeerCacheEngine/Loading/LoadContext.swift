/// A task-local marker that is set while a loader runs. A cache read uses it to detect that its caller is a loader.
///
/// A loader's reads bypass the near cache. A near-cache entry can be stale while a change is running, and a value that a loader computes
/// from that entry would be stored for its whole TTL. ``NestedBatchRead`` also uses the marker to prevent deadlocks.
package final class LoadContext: Sendable {
    /// How deeply this loader is nested in other loaders of this process. The outermost loader has depth 1.
    package let depth: Int
    /// The batcher that called the loader. It is set only for a batch loader, or for a `getOrLoad` closure inside a batch loader.
    package let batcher: ObjectIdentifier?
    /// The results of the private loads that were run for this batch loader. It is `nil` for other loaders. See ``PrivateLoads``.
    package let privateLoads: PrivateLoads?
    /// Records the loader's reads of other caches. It is `nil` if the loaded value cannot have inputs.
    package let inputs: InputRecorder?
    /// The tracker of the cache whose value is being loaded. It is `nil` for audits and for `Everywhere` values.
    package let tracker: InputTracker?
    private let hasEnded = Atomic(false)

    @TaskLocal private static var inherited: LoadContext?
    /// The number of loaders that run in this process. While it is zero, near-cache hits skip the task-local lookup.
    private static let runningCount = Atomic(0)

    package init(
        depth: Int = LoadContext.currentDepth + 1,
        batcher: ObjectIdentifier? = nil,
        privateLoads: PrivateLoads? = nil,
        inputs: InputRecorder? = nil,
        tracker: InputTracker? = nil
    ) {
        self.depth = depth
        self.batcher = batcher
        self.privateLoads = privateLoads
        self.inputs = inputs
        self.tracker = tracker
    }

    /// The context of the loader that started the current task or runs in it. It is `nil` after that loader has returned.
    package static var current: LoadContext? {
        guard runningCount.load(ordering: .relaxed) > 0, let context = inherited else { return nil }
        return context.hasEnded.load(ordering: .relaxed) ? nil : context
    }

    package static var currentDepth: Int { current?.depth ?? 0 }

    /// Runs a loader in this context, on the caller's actor. Each context is used for one call.
    package func run<Result>(isolation: isolated (any Actor)? = #isolation, _ loader: () async throws -> Result) async rethrows -> Result {
        Self.runningCount.add(1, ordering: .relaxed)
        defer {
            hasEnded.store(true, ordering: .relaxed)
            Self.runningCount.subtract(1, ordering: .relaxed)
        }
        return try await enter(loader)
    }

    /// Runs a part of the loader in this context. The current task need not have inherited the context.
    package func enter<Result>(
        isolation: isolated (any Actor)? = #isolation,
        _ loader: () async throws -> Result
    ) async rethrows -> Result {
        try await Self.$inherited.withValue(self) {
            _ = isolation  // A closure is only isolated to the actor if it captures the parameter.
            return try await loader()
        }
    }
}

extension NearReader {
    /// Whether the current task belongs to a loader, and therefore must not read near-cache entries.
    @usableFromInline
    package static var isBypassed: Bool { LoadContext.current != nil }
}
