import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates anti-entropy, in which voters repair each other's data. A simulated repair may run even if the two voters have the same data,
/// and its messages may arrive arbitrarily late.
extension SimulatedQuorum {
    /// Makes a random voter fetch a bucket from another voter. The library does this after two comparisons have shown that the voters'
    /// digests differ.
    mutating func repair() {
        guard let key = keys.indices.randomElement(using: &random) else { return }
        let bucket = keys[key].id.bucket
        let slot = keys[key].id.slot
        let voting = peers.indices.filter { peers[$0].isAlive && peers[$0].machine.voting.contains(slot) }
        guard let one = voting.randomElement(using: &random), let other = voting.filter({ $0 != one }).randomElement(using: &random) else {
            return
        }
        let pull = PullRequest(slots: [keys[key].id.slot], bucket: bucket.index % BucketIndex.perSlot, isBucketOnly: true)
        send(one, other, .compare(pull))
    }

    mutating func handleComparison(_ index: Int, with other: Int, _ pull: PullRequest, batch: [UInt8]?) {
        guard let batch, let slot = pull.slots.first else { return }
        let store = peers[index].store
        let context = context(index)
        let bucket = BucketIndex.all(of: slot).first { $0.index % BucketIndex.perSlot == pull.bucket }
        var shipped: [(key: Int, stamp: Stamp)] = []
        let result = batch.withUnsafeBytes { batch in
            bucket.flatMap { bucket in
                try? store.repair(bucket, with: batch, context) { id, _, info, _ in
                    if let key = keys.firstIndex(where: { $0.id.hash >> 32 == id.hash >> 32 }) {
                        shipped.append((key, info.stamp))
                    }
                }
            }
        }
        guard result != nil else {
            problem = "a transfer batch could not be decoded"
            return
        }
        statistics.repairs += 1
        for key in keys.indices {
            check(index, key)
        }
        for (key, stamp) in shipped {
            if let content = contents[stamp] {
                send(index, other, .repairEntry(key: key, stamp, content))
            }
        }
    }

    mutating func shipped(_ index: Int, key: Int, _ stamp: Stamp, _ content: Content) {
        statistics.repairedEntries += 1
        _ = store(index, key: key, stamp, content, isRefused: false)
        check(index, key)
    }
}
