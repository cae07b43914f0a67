/// The result that the waiters of a load receive. Large payloads are boxed, because a result is passed on many times.
package enum LoadResult: Sendable {
    /// The key's value. It is ``FoundValue/isCacheable`` only if it is in the owner's store, because only then do its readers receive
    /// invalidations.
    indirect case value(FoundValue)
    /// The key has no value, or there is no loader that could fetch one.
    /// - Parameter ttl: How long the absence is valid, or `nil` if the loader has set no limit.
    case absent(ttl: TimeToLive? = nil)
    /// The waiter has been granted the lease, and must load the key with its own loader.
    indirect case lease(LoadLease)
    /// Another caller loaded a value that is too large to share, so the waiter must load the key again.
    case tooLarge
    /// This peer cannot tell whether another peer has the key, and there is no loader to fall back on. The caller should retry.
    case notServing
    /// `limits.loadsMax` loaders are running, or this load has too many waiters. The caller should retry after a load finishes.
    case refused
    case failed(any Error)

    init(_ error: any Error) {
        self = error is TooManyLoads ? .refused : .failed(error)
    }

    /// Whether the load produced no usable result, in which case a stale value may be served instead.
    package var hasFailed: Bool {
        switch self {
        case .value, .absent, .lease, .tooLarge:
            false
        case .notServing, .refused, .failed:
            true
        }
    }

    /// Whether this is a value that is not stored as a fresh entry, because it was discarded or has expired.
    var isUnstoredValue: Bool {
        guard case .value(let found) = self else { return false }
        return !found.isCacheable
    }

    /// The longest TTL of a value that is derived from this result.
    var derivedTTLMax: TimeToLive? {
        switch self {
        case .value(let found):
            found.ttl
        case .absent(let ttl):
            ttl
        case .lease, .tooLarge, .notServing, .refused, .failed:
            .zero
        }
    }

    /// The same result with a TTL of zero, so that no value that is derived from it is stored.
    var distrusted: LoadResult {
        switch self {
        case .value(var found):
            found.ttl = .zero
            return .value(found)
        case .absent:
            return .absent(ttl: .zero)
        case .lease, .tooLarge, .notServing, .refused, .failed:
            return self
        }
    }
}

extension FoundValue {
    func withSource(_ source: ValueSource) -> FoundValue {
        var copy = self
        copy.source = source
        return copy
    }

    /// Whether it can help to ask the key's owner for a replacement. A fallback value means that the owner is unresponsive, and an expired
    /// value means that the owner's load is slow or has failed.
    package var isReplaceable: Bool { source != .fallback && ttl != .zero }
}
