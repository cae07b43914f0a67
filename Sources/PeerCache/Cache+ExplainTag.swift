internal import PeerCacheEngine

extension Cache {
    /// Reports on a key like ``explain(_:)``, and also whether its value has a tag (``KeyExplanation/hasTag``). This takes one more request.
    ///
    /// Use it if invalidating a tag has no effect. The comparison is exact, like that of `invalidate(tagged:)`.
    /// - Throws: The errors of ``explain(_:)``, and those of a read if no replica responds.
    public func explain(_ key: Key, tag: String) async throws -> KeyExplanation {
        var explanation = try await explanation(of: key, tag: tag)
        guard explanation.isHeld else { return explanation }
        do {
            let found = try await untyped.consistency.readCached(untyped.descriptor.key(key.keyBytes))
            explanation.hasTag = found?.tags.tags.contains(untyped.descriptor.tagNames.hash(tag))
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
        return explanation
    }
}
