internal import PeerCacheAdmin
internal import PeerCacheEngine

/// Describes a cache's kind and options for its admin page.
extension CacheProfile {
    /// Returns nil if this peer only hosts the cache, because it then knows only some of the options.
    init?(_ cache: UntypedCache, feedRules: [String]) {
        guard !cache.descriptor.types.isHosted, let options = cache.descriptor.options as? CacheOptions else { return nil }
        var lines = options.lines
        // Each page has its own time to live.
        if cache.storesPages {
            lines.removeFirst()
        }
        self.init(kind: Self.text(of: cache.descriptor.kind), options: lines, feedRules: feedRules)
    }

    private static func text(of kind: CacheKind) -> String {
        switch kind {
        case .reloadable:
            "reloadable"
        case .cacheOnly:
            "cache-only"
        case .bestEffort:
            "best-effort"
        case .strict(let sizes):
            "strict, with readFrom \(sizes.readFrom) and ackedBy \(sizes.ackedBy)"
        }
    }
}

extension CacheOptions {
    /// The `ttl`, followed by every option that differs from those of a reloadable cache.
    fileprivate var lines: [String] {
        var lines = ["ttl: \(ttl.map(CacheProfile.text(of:)) ?? "none")"]
        let defaults = Self.reloadableWithoutTTL
        func add<Value: Equatable>(_ name: String, _ option: KeyPath<CacheOptions, Value>, text: (Value) -> String? = { "\($0)" }) {
            let value = self[keyPath: option]
            if value != defaults[keyPath: option], let text = text(value) {
                lines.append("\(name): \(text)")
            }
        }

        add("copies", \.copies)
        if usesReadLeases {
            lines.append("nearFor: never stale, under a read lease")
        }
        add("nearFor", \.nearFor) { $0.map(CacheProfile.text(of:)) }
        add("nearSampling", \.nearSampling)
        add("memoryMax", \.memoryMax) { $0.map { "\($0.bytes) bytes" } }
        add("loadTimeout", \.loadTimeout, text: CacheProfile.text(of:))
        add("loadsOn", \.loadsOn)
        add("allowsSecondLoads", \.allowsSecondLoads)
        add("refreshAt", \.refreshAt) { $0?.description }
        add("staleFor", \.staleFor, text: CacheProfile.text(of:))
        add("softTimeout", \.softTimeout) { $0.map(CacheProfile.text(of:)) }
        add("absentFor", \.absentFor, text: CacheProfile.text(of:))
        add("ttlJitter", \.ttlJitter)
        add("sourceLag", \.sourceLag) { $0.map(CacheProfile.text(of:)) }
        add("tier", \.tier) { $0?.description }
        add("acrossRegions", \.acrossRegions)
        add("sharesObjects", \.sharesObjects)
        add("keysAreSecret", \.keysAreSecret)
        add("version", \.version) { $0?.description }
        add("replaces", \.replaces) { $0 }
        add("dependsOn", \.inputNames) { $0.joined(separator: ", ") }
        add("audit", \.audit) { $0.schedule.map { "every \(CacheProfile.text(of: $0.interval))" } }
        return lines
    }
}
