internal import PeerCache
internal import PeerCacheEngine

/// The plug-in for rate limits. It counts requests for the keys that this peer owns, and reports the metrics of this peer's limiters.
final class RateLimitServer: Plugin, MetricSource {
    /// A limiter stores its counts in a cache whose name is this prefix followed by the limiter's name.
    static let cachePrefix = "peercache.limit."
    /// A conflict means that another thread has just counted, so a few attempts are normally enough.
    private static let attemptsMax = 100

    let limiters = NamedStates<LocalCounts>()
    /// Limiters with one name must have one period, because the shorter would reset the counts of the longer.
    let firstPeriods = NamedStates<Duration>()
    let firstSettings = FirstSettings(
        warning: "Rate limiters with the same name have different settings, but share their counts; give each limiter its own name"
    )
    private let callers: RemoteCallers

    init(callers: RemoteCallers) {
        self.callers = callers
    }

    func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .takeFromRateLimit = message.request else { return false }
        guard message.cache.starts(with: Self.cachePrefix.utf8), let take = RateLimitRequest(message.body) else {
            message.reply.reject(.malformed)
            return true
        }
        guard let request = callers.accept(message, isForOwner: true) else { return true }

        if let answer = Self.take(take, key: request.key, in: request.cache) {
            request.reply.send(.body(answer.buffer))
        } else {
            request.reply.send(request.cache.owner.replicator.notOwner(of: request.key.hash))
        }
        return true
    }

    /// Counts a request in the local store, and replicates the new count without waiting. This can run on an event loop.
    /// - Returns: Nil if this peer does not serve the key at the moment. The caller then retries.
    static func take(_ request: RateLimitRequest, key: HashedKey, in cache: UntypedCache) -> RateLimitAnswer? {
        for _ in 0..<attemptsMax {
            // Read the stamp before the value. The write succeeds only if the stamp is unchanged, so no concurrent request is lost.
            let seen = VersionedValue(found: nil, latestKnownStamp: cache.entries.knownStamp(key))
            guard cache.owner.replicator.admitRequest(for: key.hash, cache.cluster.routing) else { return nil }

            let stored = cache.entries.storedValue(key)
            let outcome = RateWindow.take(request, from: stored, now: cache.cluster.time)
            guard let content = outcome.content else { return outcome.answer }

            let write = KeyOwner.Write(content: content, versionedValue: seen)
            switch cache.owner.writeNow(write, to: key).step {
            case .replicate:
                return outcome.answer
            case .conflict, .superseded, .tooLate:
                continue
            case .refuse:
                return nil
            }
        }
        return nil
    }

    var metrics: [PluginMetric] {
        func counter(_ name: String, _ help: String, _ counter: LocalCounts.Counter) -> PluginMetric {
            limiters.metric(name, help, label: "limiter") { $0.counters.value(counter) }
        }
        return [
            counter("rate_limit_allowed_total", "Requests that a rate limiter allowed in this process", .allowed),
            counter("rate_limit_denied_total", "Requests that a rate limiter denied in this process", .denied),
            counter("rate_limit_local_total", "Requests that were counted locally because the key's owner was unreachable", .local),
        ]
    }
}
