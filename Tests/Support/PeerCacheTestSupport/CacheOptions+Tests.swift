import PeerCache

extension CacheOptions {
    /// Returns the reloadable preset with a time to live that no test reaches.
    static func reloadable() -> CacheOptions {
        .reloadable(ttl: .hours(24))
    }

    /// Returns options with three copies, of which one or two store a write before it returns.
    static func threeCopies(ackedBy: Int) -> CacheOptions {
        ackedBy == 1 ? reloadable().with(copies: 3) : cacheOnly()
    }

    /// Returns a copy whose values never expire.
    var withoutTTL: CacheOptions {
        var options = self
        options.ttl = nil
        return options
    }

    /// Returns another preset with these options, apart from `copies`.
    func applied(to preset: CacheOptions) -> CacheOptions {
        var options = preset.with(
            nearFor: nearFor,
            nearSampling: nearSampling,
            memoryMax: memoryMax,
            loadTimeout: loadTimeout,
            refreshAt: refreshAt,
            staleFor: staleFor,
            softTimeout: softTimeout,
            absentFor: absentFor,
            tier: tier,
            acrossRegions: acrossRegions,
            sourceLag: sourceLag,
            sharesObjects: sharesObjects,
            keysAreSecret: keysAreSecret,
            ttlJitter: ttlJitter,
            version: version,
            replaces: replaces,
            dependsOn: dependsOn,
            audit: audit,
            loadsOn: loadsOn,
            allowsSecondLoads: allowsSecondLoads
        )
        options.ttl = ttl
        return options
    }

    /// Returns a copy in which the given options are assigned, so that a test can adapt a preset in one expression.
    func with(
        copies: Int? = nil,
        nearFor: Duration? = nil,
        nearSampling: Int? = nil,
        memoryMax: CachePeerConfiguration.ByteCount? = nil,
        loadTimeout: Duration? = nil,
        refreshAt: Double? = nil,
        staleFor: Duration? = nil,
        softTimeout: Duration? = nil,
        absentFor: Duration? = nil,
        tier: Bool? = nil,
        acrossRegions: AcrossRegions? = nil,
        sourceLag: Duration? = nil,
        sharesObjects: Bool? = nil,
        keysAreSecret: Bool? = nil,
        ttlJitter: Double? = nil,
        version: Version? = nil,
        replaces: String? = nil,
        dependsOn: [any NamedCache]? = nil,
        audit: Audit? = nil,
        loadsOn: LoadsOn? = nil,
        allowsSecondLoads: Bool? = nil
    ) -> CacheOptions {
        var options = self
        options.copies = copies ?? self.copies
        options.nearFor = nearFor ?? self.nearFor
        options.nearSampling = nearSampling ?? self.nearSampling
        options.memoryMax = memoryMax ?? self.memoryMax
        options.loadTimeout = loadTimeout ?? self.loadTimeout
        options.refreshAt = refreshAt ?? self.refreshAt
        options.staleFor = staleFor ?? self.staleFor
        options.softTimeout = softTimeout ?? self.softTimeout
        options.absentFor = absentFor ?? self.absentFor
        options.tier = tier ?? self.tier
        options.acrossRegions = acrossRegions ?? self.acrossRegions
        options.sourceLag = sourceLag ?? self.sourceLag
        options.sharesObjects = sharesObjects ?? self.sharesObjects
        options.keysAreSecret = keysAreSecret ?? self.keysAreSecret
        options.ttlJitter = ttlJitter ?? self.ttlJitter
        options.version = version ?? self.version
        options.replaces = replaces ?? self.replaces
        options.dependsOn = dependsOn ?? self.dependsOn
        options.audit = audit ?? self.audit
        options.loadsOn = loadsOn ?? self.loadsOn
        options.allowsSecondLoads = allowsSecondLoads ?? self.allowsSecondLoads
        return options
    }
}
