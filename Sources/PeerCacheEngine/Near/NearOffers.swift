/// Decides who is sent the new value of a session that has changed, and who keeps it (`protocol.md, "Offers"`).
///
/// An offer saves the reader's next request. It proves nothing, so the reader keeps the value as a suspended entry.
package final class NearOffers: Sendable {
    /// A larger value costs more than the request that it might save.
    package static let valueBytesMax = 4 << 10
    /// An offer directly follows its invalidation, so few hashes have to be remembered.
    private static let cellCount = 64

    private let cluster: Cluster
    private let sender: InvalidationSender
    /// The hashes of the latest invalidated entries that have had a hit. Each overwrites the previous one in its cell.
    private let wantedHashes = Lock([UInt64?](repeating: nil, count: cellCount))

    init(cluster: Cluster, sender: InvalidationSender) {
        self.cluster = cluster
        self.sender = sender
    }

    // MARK: As owner

    /// Offers a value to the readers that have just been sent its invalidation.
    func send(_ content: Content, of key: HashedKey, stamp: Stamp, in cache: CacheDescriptor, to sharers: UInt64) {
        guard cache.sharesEntries else { return }
        guard case .value(let value, _, _, let tags) = content, value.readableBytes <= Self.valueBytesMax, tags.isEmpty else { return }
        for reader in sender.readers(among: sharers) {
            guard let connection = cluster.directory.connection(to: reader), !connection.isCongested else { continue }
            connection.post(cache.message(.offerNear(stamp), key: key.bytes, content: content))
        }
    }

    // MARK: As reader

    /// Records that an entry that was in use has been invalidated.
    func want(_ hash: UInt64) {
        wantedHashes.withLock { $0[Self.cell(of: hash)] = hash }
    }

    /// Returns whether to keep an offered value. A peer that has stopped reading the key declines, and so receives no further offers.
    package func accept(_ hash: UInt64) -> Bool {
        wantedHashes.withLock { hashes in
            let cell = Self.cell(of: hash)
            guard hashes[cell] == hash else { return false }
            hashes[cell] = nil
            return true
        }
    }

    private static func cell(of hash: UInt64) -> Int {
        Int(hash % UInt64(cellCount))
    }
}
