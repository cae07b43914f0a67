internal import PeerCacheEngine

/// Warns if a cache is registered again with other settings, because the first registration stays in effect.
final class IgnoredSettingsLog: Sendable {
    /// Features with their own caches, such as rate limiters, report conflicts in their own terms.
    private static let internalPrefix = "peercache."
    /// The options that are stored under another name.
    private static let publicNames = ["inputNames": "dependsOn", "sourceLagSetting": "sourceLag", "preset": "kind"]

    /// Each cache is reported only once, because an application may register it for every request.
    private let throttle = LogThrottle<String>()

    func check(_ options: CacheOptions, loader: ErasedLoader?, against cache: UntypedCache, logger: Logger) {
        // A call without a loader or options only asks for the existing cache.
        let isLookup = loader == nil && options == CacheOptions()
        guard !isLookup, !cache.name.hasPrefix(Self.internalPrefix), let existing = cache.descriptor.options as? CacheOptions else {
            return
        }

        // Any registration can enable these two options, and each untyped handle has its own time to live.
        var requested = options
        requested.keysAreSecret = existing.keysAreSecret
        requested.throwsIfUnreachable = existing.throwsIfUnreachable
        if cache.descriptor.types == .untyped {
            requested.ttl = existing.ttl
        }
        let isLoaderIgnored = loader != nil && loader?.batchSize != cache.descriptor.loader?.batchSize
        let isLagIgnored = requested.sourceLagSetting.explicit != existing.sourceLagSetting.explicit
        guard requested != existing || isLagIgnored || isLoaderIgnored else { return }
        guard throttle.admits(cache.name) else { return }

        var ignored = Self.differences(requested, existing)
        if isLoaderIgnored {
            ignored.append(cache.descriptor.hasLoader ? "batch" : "loader")
        }
        let list = ignored.joined(separator: ", ")
        logger.warning(
            "Cache is already registered with other settings, which stay in effect; give each cache its own name",
            metadata: [LogKey.cache.rawValue: "\(cache.name)", LogKey.reason.rawValue: "ignored: \(list)"]
        )
    }

    /// Returns the public names of the options that differ.
    private static func differences(_ first: CacheOptions, _ second: CacheOptions) -> [String] {
        var names: [String] = []
        for (one, other) in zip(Mirror(reflecting: first).children, Mirror(reflecting: second).children) {
            guard let name = one.label, String(describing: one.value) != String(describing: other.value) else { continue }
            names.append(publicNames[name] ?? name)
        }
        return names
    }
}
