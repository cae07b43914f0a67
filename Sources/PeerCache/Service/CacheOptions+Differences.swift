internal import PeerCacheEngine

/// Compares a repeated registration with the first one, whose settings would otherwise silently stay in effect.
extension CacheOptions {
    /// The properties that the application knows under another name.
    private static let publicNames = ["inputNames": "dependsOn", "purpose": "the type of store"]

    /// Returns the names of the options that differ from those of an existing cache, and a description of a differing loader.
    func differences(from cache: CacheDescriptor, loader: ErasedLoader?) -> [String] {
        guard purpose != .lookup, let existing = cache.options as? CacheOptions else { return [] }
        var requested = self
        // Each handle of a store applies its own time to live.
        if cache.isUntyped, ttl != nil {
            requested.ttl = existing.ttl
        }
        var differences = requested == existing ? [] : requested.namesOfOptions(differingFrom: existing)

        guard let loader else { return differences }
        guard let existingLoader = cache.loader else { return differences + ["no loader"] }
        if loader.callSite != existingLoader.callSite {
            differences.append("the loader from \(existingLoader.callSite), not the one from \(loader.callSite)")
        } else if loader.batchSize != existingLoader.batchSize {
            differences.append("batch")
        }
        return differences
    }

    private func namesOfOptions(differingFrom other: CacheOptions) -> [String] {
        var names: [String] = []
        for (own, others) in zip(Mirror(reflecting: self).children, Mirror(reflecting: other).children) {
            guard let name = own.label, own.value as? AnyHashable != others.value as? AnyHashable else { continue }
            names.append(Self.publicNames[name] ?? name)
        }
        return names
    }
}
