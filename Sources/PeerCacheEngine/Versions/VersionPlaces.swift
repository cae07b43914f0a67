/// Assigns each version of a cache its name in the store.
///
/// The store never releases a name, and has room for a limited number. A new version therefore takes the place of a retired version of
/// the same cache, which has been emptied. A removal that is still queued for the retired version then only costs the new one a load.
package final class VersionPlaces: Sendable {
    /// The store's name for each version that this peer knows.
    private let places = Lock<[String: String]>([:])

    /// Returns the same name until the version is released.
    /// - Parameter hasSourceVersions: The store cannot reset this setting, so only versions that agree on it share a place.
    package func storeName(of name: String, hasSourceVersions: Bool) -> String {
        guard CacheName.isVersion(name.utf8) else { return name }
        let baseName = CacheName.base(of: name)
        return places.withLock { places in
            if let place = places[name] {
                return place
            }
            // The two kinds of version use odd and even numbers.
            var number: UInt64 = hasSourceVersions ? 1 : 0
            while places.values.contains(CacheName.version(number, of: baseName)) {
                number += 2
            }
            let place = CacheName.version(number, of: baseName)
            places[name] = place
            return place
        }
    }

    func release(_ name: String) {
        places.withLock { $0[name] = nil }
    }
}
