internal import PeerCacheAdmin
internal import PeerCacheEngine
internal import PeerCacheRegions

extension PeerStatus.Cache {
    /// How long reads must have been slower than loads before a cache is reported as useless.
    private static let uselessAfter = TimeSpan.seconds(600)

    /// - Parameters:
    ///   - totals: The cache's totals since the peer started.
    ///   - failingFor: How long loads have been failing, if known.
    ///   - slowerThanLoaderFor: How long reads have been slower than loads.
    init(
        _ cache: UntypedCache,
        _ totals: CacheSample,
        since before: CacheSample?,
        failingFor: TimeSpan?,
        slowerThanLoaderFor: TimeSpan?,
        feedRules: [String]
    ) {
        let delta = totals.since(before)
        let usage = cache.statistics.usage
        let options = cache.descriptor.options
        let hasLoader = cache.descriptor.hasLoader || totals.loads > 0
        let holdsSecrets = cache.descriptor.keysAreSecret && !cache.descriptor.isReloadable

        var failure: PeerStatus.LoadFailure?
        if delta.loadErrors > 0, let error = cache.statistics.metrics.loadError.withLock({ $0 }) {
            failure = PeerStatus.LoadFailure(error, cache, failingFor: failingFor ?? .zero)
        }

        let canServeStale = options.staleFor > .zero && cache.descriptor.hasLoader
        let softTimeout = canServeStale ? options.softTimeout : nil
        let isUseless = (slowerThanLoaderFor ?? .zero) >= Self.uselessAfter
        let costs = Costs(
            readSeconds: delta.readTime.seconds,
            loadSeconds: delta.loadTime.seconds,
            isUseless: delta.readCount == 0 ? nil : isUseless,
            softMilliseconds: softTimeout.map { MeasuredTime(TimeSpan($0)).milliseconds }
        )

        self.init(
            name: cache.baseName,
            isStrict: options.quorumSizes != nil,
            copies: options.copies,
            near: delta.nearHits,
            own: delta.ownHits,
            peer: delta.peerHits,
            misses: delta.misses,
            loads: delta.loads,
            loadErrors: delta.loadErrors,
            refused: delta.loadsRefused,
            writes: delta.sets + delta.removes,
            reads: delta.readHistogram,
            loaders: delta.loadHistogram,
            entries: usage.entries,
            bytes: usage.bytes,
            evictions: delta.evictions,
            isIrreplaceable: !cache.descriptor.hasLoader && (cache.descriptor.kind == .cacheOnly || holdsSecrets),
            keysAreSecret: cache.descriptor.keysAreSecret,
            failure: failure,
            costs: costs,
            hasLoader: hasLoader
        )
        storesPages = cache.storesPages
        nilHits = delta.nilHits
        profile = CacheProfile(cache, feedRules: feedRules)
        let occurring = delta.missCauses.filter { $0.value > 0 }
        missCauses = Dictionary(uniqueKeysWithValues: occurring.map { ($0.key.rawValue, $0.value) })
        if let summary = cache.auditor?.summary(now: cache.cluster.time) {
            let oldestSeconds = summary.oldestAge / .seconds(1)
            audit = PeerStatus.Audit(checked: summary.checked, stale: summary.stale, oldestSeconds: oldestSeconds)
        }
    }
}

extension UntypedCache {
    var storesPages: Bool { descriptor.types.codec == PageKey.codecName }
}

extension PeerStatus.LoadFailure {
    init(_ error: any Error, _ cache: UntypedCache, failingFor: TimeSpan) {
        let options = cache.descriptor.options
        let text =
            switch error {
            case is CancellationError:
                "cancelled after loadTimeout (\(options.loadTimeout)), or because no caller was still waiting"
            // Show only the error's type, because its description could contain a secret key.
            case _ where cache.descriptor.keysAreSecret:
                "\(type(of: error))"
            default:
                "\(error)"
            }
        let seconds: Int = failingFor / .seconds(1)
        self.init(
            text: String(text.prefix(Self.textMax)),
            seconds: seconds,
            staleSeconds: max(0, Int(clamping: options.staleFor.components.seconds) - seconds)
        )
    }
}

extension PeerStatus.Region {
    init(_ status: RegionLink.Status) {
        self.init(
            name: status.name,
            isReached: status.isReachable,
            behindMilliseconds: status.lag.milliseconds,
            keysWaiting: status.waiting
        )
    }
}

extension PeerStatus.Settings {
    /// The length of 128 bits in Base64.
    private static let secretBytesMin = 22

    init(_ configuration: CachePeerConfiguration) {
        if case .sharedSecret(let secret, _) = configuration.security?.kind {
            self.init(hasShortSecret: secret.utf8.count < Self.secretBytesMin)
        } else {
            self.init(hasShortSecret: nil)
        }
    }
}
