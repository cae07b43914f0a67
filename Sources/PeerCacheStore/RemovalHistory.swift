package import PeerCacheCore

/// Remembers when keys were last removed, even after a value has replaced the tombstone (`protocol.md, "Merging groups"`).
///
/// A merge compares two peers' histories to find the removals that only one side has seen. The history has two generations of records.
/// When the current one is full, it replaces the older one. Its lock is always the last one taken.
package final class RemovalHistory: Sendable {
    /// Iteration reports only the upper half of a key's hash, so an FNV-1a hash of the key's bytes tells colliding keys apart.
    private struct Key: Hashable {
        private static let prime: UInt64 = 0x100_0000_01B3

        let cache: CacheIndex
        let digest: UInt64

        init(_ id: KeyID, _ bytes: UnsafeRawBufferPointer) {
            var hash: UInt64 = id.hash >> 32
            for byte in bytes {
                hash = (hash ^ UInt64(byte)) &* Self.prime
            }
            cache = id.cache
            digest = hash
        }
    }

    private struct State {
        var current: [Key: Stamp] = [:]
        var older: [Key: Stamp] = [:]
        var ignoredCaches: Set<CacheIndex> = []  // Used only for lookups.

        subscript(key: Key) -> Stamp {
            current[key] ?? older[key] ?? .zero
        }
    }

    /// With one key per generation for this many bytes of the store's limit, the history adds up to about 1 % to the store's memory.
    private static let storeBytesPerKey = 16 << 10
    private static let keysPerGenerationMax = 16_384

    private let state = Lock(State())
    private let keysPerGeneration: Int

    init(storeLimit: Int) {
        keysPerGeneration = min(storeLimit / Self.storeBytesPerKey, Self.keysPerGenerationMax)
    }

    /// Returns zero if no removal of the key is known.
    package func lastRemoval(of id: KeyID, _ bytes: UnsafeRawBufferPointer) -> ClockReading {
        lastRemovalStamp(of: id, bytes).clock
    }

    /// The stamp has no origin if the record came from another peer's history, because transfers carry only the clock.
    package func lastRemovalStamp(of id: KeyID, _ bytes: UnsafeRawBufferPointer) -> Stamp {
        state.withLock { state -> Stamp in
            guard !state.current.isEmpty || !state.older.isEmpty else { return .zero }
            return state[Key(id, bytes)]
        }
    }

    package func record(_ id: KeyID, _ bytes: UnsafeRawBufferPointer, removedAt stamp: Stamp) {
        guard stamp.clock > .zero else { return }
        state.withLock { state in
            guard !state.ignoredCaches.contains(id.cache) else { return }
            let key = Key(id, bytes)
            guard stamp > state[key] else { return }
            state.current[key] = stamp
            guard state.current.count >= keysPerGeneration else { return }
            swap(&state.older, &state.current)
            state.current.removeAll(keepingCapacity: true)
        }
    }

    /// Stops recording a reloadable cache, because its many invalidations would displace the logouts.
    func ignore(_ cache: CacheIndex) {
        state.withLock { _ = $0.ignoredCaches.insert(cache) }
    }

    func stopIgnoring(_ cache: CacheIndex) {
        state.withLock { _ = $0.ignoredCaches.remove(cache) }
    }

    func discardAll() {
        state.withLock { $0 = State(ignoredCaches: $0.ignoredCaches) }
    }
}
