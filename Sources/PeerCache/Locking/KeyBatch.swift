internal import PeerCacheEngine

/// The keys of one `lock`, `unlock` or `validate` request.
struct KeyBatch: Sendable {
    /// No key is added once the encoded keys reach this size, so that the request fits in one frame.
    private static let bytesMax = 128 * 1024

    private(set) var keys: [HashedKey] = []
    private(set) var encoded: [UInt8] = []

    init(prefixOf candidates: ArraySlice<HashedKey>) {
        for key in candidates.prefix(WireLimits.keysMax) where encoded.count < Self.bytesMax {
            key.withView { WireKeys.append($0.bytes, to: &encoded) }
            keys.append(key)
        }
    }

    static func all(of keys: [HashedKey]) -> [KeyBatch] {
        var batches: [KeyBatch] = []
        var rest = keys[...]
        while !rest.isEmpty {
            let batch = KeyBatch(prefixOf: rest)
            batches.append(batch)
            rest = rest.dropFirst(batch.keys.count)
        }
        return batches
    }

    /// Groups keys by owner, sorted by the owners' IDs. Returns nil if a key has no owner.
    static func groupedByOwner(_ keys: [HashedKey], _ routing: Routing) -> [(owner: PeerID, keys: [HashedKey])]? {
        var groups: [PeerID: [HashedKey]] = [:]
        for key in keys {
            guard let owner = routing.owner(key.hash) else { return nil }
            groups[owner, default: []].append(key)
        }
        return groups.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }
}
