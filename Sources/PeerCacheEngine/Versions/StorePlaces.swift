/// Assigns versions and renamed caches their names in the store.
///
/// The store never releases a name, and has room for a limited number. Such a cache therefore takes the place of a retired predecessor,
/// which has been emptied. A removal that is still queued for the predecessor then only costs the new cache a load.
package final class StorePlaces: Sendable {
    /// The settings that the store cannot reset. Only caches that agree on them share a place.
    package struct Kind: Hashable, Sendable {
        let hasSourceVersions: Bool
        let isStrict: Bool

        package init(hasSourceVersions: Bool, isStrict: Bool) {
            self.hasSourceVersions = hasSourceVersions
            self.isStrict = isStrict
        }
    }

    private struct Place: Hashable {
        /// The earliest base name in the cache's chain of renames.
        let family: String
        let kind: Kind
        var number = 0

        /// The family is hashed, because it may already have the maximum length.
        var storeName: String { "\u{0}place \(publicHash(family)) \(kind.hasSourceVersions) \(kind.isStrict) \(number)" }
    }

    /// The place of each cache, by its name.
    private let places = Lock<[String: Place]>([:])
    private let lastRetirementStamp = Lock(Stamp.zero)

    /// The stamp up to which the last retired cache was emptied.
    package var lastRetirement: Stamp { lastRetirementStamp.withLock { $0 } }

    /// Returns the cache's name in the store, or `nil` if it has no place.
    package func storeName(of name: String) -> String? {
        places.withLock { $0[name]?.storeName }
    }

    /// Gives a cache a place unless it has one, and returns its name in the store.
    package func assignPlace(to name: String, replacing replacedName: String?, kind: Kind) -> String {
        let baseName = CacheName.base(of: name)
        return places.withLock { places in
            if let place = places[name] {
                return place.storeName
            }
            let relatives = places.filter { [baseName, replacedName].contains(CacheName.base(of: $0.key)) }
            let family = relatives.values.map(\.family).min() ?? replacedName ?? baseName
            let taken = Set(places.values)  // Used only for lookups.
            var place = Place(family: family, kind: kind)
            while taken.contains(place) {
                place.number += 1
            }
            places[name] = place
            return place.storeName
        }
    }

    func release(_ name: String, emptiedUpTo stamp: Stamp) {
        lastRetirementStamp.withLock { $0 = stamp }
        places.withLock { $0[name] = nil }
    }
}
