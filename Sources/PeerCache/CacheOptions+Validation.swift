internal import PeerCacheEngine

/// Refuses options that are out of range, or that could have no effect.
extension CacheOptions {
    static let copiesMax = PlacementUpdater.copiesMax

    /// - Parameter canLoadOwnKeys: Whether the cache has a loader for the keys that this peer owns. That is true if it owns none.
    func validate(cache name: String, canLoadOwnKeys: Bool) throws(PeerCacheError) {
        let cache = CacheName.base(of: name)
        let check = OptionCheck(cache: cache)
        try validatePurpose(check)
        try validateNames(cache: cache, check)
        try validateReplication(check)
        try validateStorage(check)
        try validateTiming(check)
        try validateInputs(cache: cache, check)
        try validateAudit(check)
        try validatePrerequisites(canLoadOwnKeys: canLoadOwnKeys, check)
    }

    /// Throws an error that names the cache, the option, its value and the allowed values, unless a condition holds.
    private struct OptionCheck {
        let cache: String

        func callAsFunction(_ isValid: Bool, _ property: String, _ value: Any, _ allowed: String) throws(PeerCacheError) {
            if !isValid {
                throw PeerCacheError(.invalidConfiguration, "cache \"\(cache)\": \(property) is \(value); \(allowed)")
            }
        }
    }

    private func validateNames(cache: String, _ check: OptionCheck) throws(PeerCacheError) {
        let nameBytes = cache.utf8.count
        try check(1...128 ~= nameBytes, "the name's length", "\(nameBytes) bytes", "use a name of 1...128 bytes of UTF-8")
        if let version, let obstacle = obstacleToVersions(ofCache: cache) {
            try check(false, "version", version, obstacle)
        }
        if let replaces {
            let isValid = 1...128 ~= replaces.utf8.count && replaces != cache
            try check(isValid, "replaces", "\"\(replaces)\"", "use the cache's former name, and give this cache a new one")
        }
    }

    private func validatePurpose(_ check: OptionCheck) throws(PeerCacheError) {
        switch purpose {
        case .cache:
            break
        case .lookup:
            let remedy =
                "a cache without a loader must name its kind, so pass `.reloadable(ttl:)` if its values can be computed again, "
                + "and otherwise `.cacheOnly()`; if other code registers this cache, run that first"
            try check(false, "options", "missing", remedy)
        case .pages:
            try check(preset != .cacheOnly, "the preset", "cache-only", "pages can be generated again, so use `.reloadable(ttl:)`")
            try check(absentFor == .zero, "absentFor", "set", "it has no effect on pages, so give a 404 response a `max-age` instead")
        case .sessions:
            try check(preset == .cacheOnly, "the preset", preset, "a session store needs `.sessions(ttl:)` or `.cacheOnly(ttl:)`")
            try validateStore(check)
        case .store:
            try validateStore(check)
        }
    }

    private var defaults: CacheOptions { CacheOptions(preset, ttl: ttl, copies: copies) }

    /// A store runs no loader, and has its own rules for local copies and lifetimes.
    private func validateStore(_ check: OptionCheck) throws(PeerCacheError) {
        func checkUnset<Value: Equatable>(_ name: String, _ option: KeyPath<CacheOptions, Value>) throws(PeerCacheError) {
            let isUnset = self[keyPath: option] == defaults[keyPath: option]
            try check(isUnset, name, "set", "it has no effect on a store, so remove it, or use a `Cache`")
        }

        if nearFor != .zero {
            try checkUnset("nearFor", \.nearFor)
        }
        try checkUnset("loadTimeout", \.loadTimeout)
        try checkUnset("refreshAt", \.refreshAt)
        try checkUnset("staleFor", \.staleFor)
        try checkUnset("softTimeout", \.softTimeout)
        try checkUnset("absentFor", \.absentFor)
        try checkUnset("sourceLag", \.sourceLag)
        try checkUnset("sharesObjects", \.sharesObjects)
        try checkUnset("ttlJitter", \.ttlJitter)
        try checkUnset("dependsOn", \.inputNames)
        try checkUnset("audit", \.audit)
        try checkUnset("loadsOn", \.loadsOn)
        try checkUnset("allowsSecondLoads", \.allowsSecondLoads)
    }

    private func validatePrerequisites(canLoadOwnKeys: Bool, _ check: OptionCheck) throws(PeerCacheError) {
        if !canLoadOwnKeys {
            let remedy = "it needs the cache's own loader, so register one, or remove the option"
            try check(refreshAt == nil, "refreshAt", "set", remedy)
            try check(audit == .off, "audit", "set", remedy)
            try check(loadsOn == .caller, "loadsOn", ".owner", remedy)
        }
        try check(softTimeout == nil || staleFor > .zero, "softTimeout", "set", "it serves expired values, so set `staleFor` too")
        if let softTimeout {
            try check(softTimeout < loadTimeout, "softTimeout", softTimeout, "use less than `loadTimeout`, which ends the wait anyway")
        }
        // Each page has its own time to live.
        let hasTTL = ttl != nil || purpose == .pages
        try check(ttlJitter == 0 || hasTTL, "ttlJitter", ttlJitter, "it shortens the cache's `ttl`, so set that too")

        let hasNearCache = usesReadLeases || effectiveNearFor > .zero
        let remedy = "the cache has no near cache, so remove the option"
        let asksForSamples = nearSampling != 0 && nearSampling != defaults.nearSampling
        try check(hasNearCache || !asksForSamples, "nearSampling", nearSampling, remedy)
        // A response cache sets this option itself.
        try check(hasNearCache || !sharesObjects || purpose == .pages, "sharesObjects", true, remedy)
    }

    private func validateReplication(_ check: OptionCheck) throws(PeerCacheError) {
        guard case .strict(let readFrom, let ackedBy) = preset else {
            try check(1...Self.copiesMax ~= copies, "copies", copies, "use 1...\(Self.copiesMax)")
            return
        }
        try check(2...Self.copiesMax ~= copies, "copies", copies, "a strict cache needs 2...\(Self.copiesMax)")
        try check(1...copies ~= readFrom, "readFrom", readFrom, "use 1...\(copies), because it cannot exceed `copies`")
        try check(1...copies ~= ackedBy, "ackedBy", ackedBy, "use 1...\(copies), because it cannot exceed `copies`")
        try check(
            readFrom + ackedBy > copies,
            "copies",
            copies,
            "readFrom + ackedBy (\(readFrom) + \(ackedBy)) must exceed it, so raise them in `.strict(copies:readFrom:ackedBy:)`"
        )
        try check(tier != true, "tier", true, "a strict cache cannot use a tier, which could return stale values; use nil or false")
        try check(acrossRegions != .values, "acrossRegions", ".values", "a strict cache sends nothing to other regions; remove the option")
    }

    private func validateStorage(_ check: OptionCheck) throws(PeerCacheError) {
        if let memoryMax {
            try check(
                memoryMax.bytes >= ByteStore.quotaMin,
                "memoryMax",
                "\(memoryMax.bytes) bytes",
                "use at least \(ByteStore.quotaMin) bytes, for example .megabytes(1), or nil"
            )
        }
        try check(effectiveNearFor >= .zero, "nearFor", effectiveNearFor, "use zero (no near cache) or more")
        try check(0...1_000_000_000 ~= nearSampling, "nearSampling", nearSampling, "use 0 (no sampling) or 1...1000000000")
    }

    private func validateTiming(_ check: OptionCheck) throws(PeerCacheError) {
        let loadTimeoutRange = Duration.milliseconds(1)...Duration.seconds(600)
        try check(loadTimeoutRange.contains(loadTimeout), "loadTimeout", loadTimeout, "use 1 ms...600 s")
        if let refreshAt {
            try check(0..<1 ~= refreshAt, "refreshAt", refreshAt, "use a fraction of the TTL, 0..<1, or nil")
        }
        try check(0..<1 ~= ttlJitter, "ttlJitter", ttlJitter, "use a fraction of the TTL, 0..<1")
        if let softTimeout {
            try check(softTimeout >= .zero, "softTimeout", softTimeout, "use zero or more, or nil")
        }
        if let sourceLag {
            try check(.zero...Duration.minutes(10) ~= sourceLag, "sourceLag", sourceLag, "use zero...10 min")
        }
        let year = Duration.hours(365 * 24)
        try check(.zero...year ~= staleFor, "staleFor", staleFor, "use zero...365 days")
        try check(.zero...year ~= absentFor, "absentFor", absentFor, "use zero...365 days")
    }

    private func validateInputs(cache: String, _ check: OptionCheck) throws(PeerCacheError) {
        guard !inputNames.isEmpty else { return }
        let nameBytesMax = WireLimits.cacheNameBytesMax
        let isValid = inputNames.count <= WireCache.inputsMax && inputNames.allSatisfy { 1...nameBytesMax ~= $0.utf8.count }
        try check(isValid, "dependsOn", inputNames, "list at most \(WireCache.inputsMax) caches, with names of 1...\(nameBytesMax) bytes")
        try check(!inputNames.contains(cache), "dependsOn", inputNames, "a cache cannot depend on itself; use tags instead")
        try check(quorumSizes == nil, "dependsOn", inputNames, "a strict cache cannot depend on other caches; use `.reloadable(ttl:)`")
    }

    private func validateAudit(_ check: OptionCheck) throws(PeerCacheError) {
        if let audit = audit.schedule {
            let intervalRange = Duration.milliseconds(100)...Duration.hours(24)
            let graceRange = Duration.milliseconds(100)...Duration.hours(1)
            try check(intervalRange.contains(audit.interval), "audit's interval", audit.interval, "use 100 ms...1 day")
            try check(1...Auditor.keysMax ~= audit.keys, "audit's number of keys", audit.keys, "use 1...\(Auditor.keysMax)")
            try check(graceRange.contains(audit.grace), "audit's grace", audit.grace, "use 100 ms...1 h")
        }
    }
}
