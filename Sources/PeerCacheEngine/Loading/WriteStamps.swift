/// The stamps of this process's latest writes, with which a ``FallbackLoader`` recognizes outdated local loads.
///
/// All caches of a peer share one table, which is indexed by key hash. Keys can collide, which only costs a load.
final class WriteStamps: Sendable {
    private static let count = 1024

    private let stamps = Lock([Stamp](repeating: .zero, count: WriteStamps.count))

    func record(_ stamp: Stamp, for key: HashedKey) {
        let index = Self.index(of: key)
        stamps.withLock { $0[index] = max($0[index], stamp) }
    }

    func latest(for key: HashedKey) -> Stamp {
        stamps.withLock { $0[Self.index(of: key)] }
    }

    private static func index(of key: HashedKey) -> Int {
        Int(key.hash % UInt64(count))
    }
}
