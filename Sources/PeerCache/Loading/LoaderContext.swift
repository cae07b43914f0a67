internal import PeerCacheEngine

/// Connects cache reads to a running loader, `getOrLoad` closure or cached HTTP handler, so that they are recorded as its inputs.
///
/// Child tasks inherit the context. Detached tasks and the callbacks of an `EventLoopFuture` do not, so pass it to them:
///
/// ```swift
/// let context = LoaderContext.current
/// let product = productID.flatMap { id in
///     eventLoop.makeFutureWithTask { try await context.run { try await products.get(id) } }
/// }
/// ```
///
/// A read is recorded for one loader only, so loaders must not share a task that reads an input. Let each loader read the input itself.
/// The cache already combines concurrent loads of a key.
public struct LoaderContext: Sendable {
    private let context: LoadContext?

    /// The context of the loader that the current task belongs to. Outside a loader, this is a context that has no effect.
    public static var current: LoaderContext { LoaderContext(context: LoadContext.current) }

    /// Runs `operation` as part of the loader. Its reads bypass the near cache and are recorded, until the loader returns.
    public func run<Result>(
        isolation: isolated (any Actor)? = #isolation,
        _ operation: () async throws -> Result
    ) async rethrows -> Result {
        guard let context else {
            return try await operation()
        }
        return try await context.enter(operation)
    }
}
