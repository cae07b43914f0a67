/// The keys of a dependent cache whose latest build succeeded but could not be stored, for example because an input is not cached.
///
/// The owner serves the expired value of such a key only if the next build fails. If `softTimeout` applied, readers could receive that
/// value until `staleFor` ends, while every newer value is discarded.
final class SupersededKeys: Sendable {
    /// A full set is emptied. A key that is still read is then added again by its next build.
    private static let countMax = 32_768

    private let hashes = Lock<Set<UInt64>>([])

    func contains(_ key: HashedKey) -> Bool {
        hashes.withLock { $0.contains(key.hash) }
    }

    func remove(_ key: HashedKey) {
        hashes.withLock { _ = $0.remove(key.hash) }
    }

    /// Adds or removes a key, depending on the result of its build.
    func update(_ key: HashedKey, after result: LoadResult) {
        guard case .value(let built) = result, !built.isCacheable, built.ttl == .zero else {
            remove(key)
            return
        }
        hashes.withLock { hashes in
            if hashes.count >= Self.countMax {
                hashes.removeAll()
            }
            hashes.insert(key.hash)
        }
    }
}
