/// Hashes tag names with the cache's secret. All peers get the same hashes, but an attacker cannot choose names that collide.
package struct TagNames: Sendable {
    package let cache: String
    package let secret: HashSecret

    package func hash(_ name: String) -> HashedTag {
        var name = name
        return name.withUTF8 { HashedTag(rawValue: secret.hash(UnsafeRawBufferPointer($0))) }
    }

    /// Returns ``ValueTags/tooMany`` if there are more than ``ValueTags/countMax`` distinct names.
    package func tags(_ names: [String]) -> ValueTags {
        names.isEmpty ? .empty : ValueTags(names.map(hash))
    }

    package init(cache: String, secret: HashSecret) {
        self.cache = cache
        self.secret = secret
    }
}

extension CacheDescriptor {
    /// Returns the tags of a value that the application writes, or throws if there are too many.
    package func tagsToWrite(_ names: [String]) throws -> ValueTags {
        let tags = tagNames.tags(names)
        guard tags != .tooMany else {
            throw EngineError(
                .invalidConfiguration,
                "Cache \"\(name)\": the value has \(Set(names).count) tags, and the limit is \(ValueTags.countMax). Replace some with a common tag."
            )
        }
        return tags
    }
}
