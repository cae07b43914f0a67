package import PeerCacheEngine

extension CacheTier {
    /// A missing record supersedes nothing, because the store may have evicted it or never received it.
    package func supersededWrites(among writes: [Outbox.Change]) async -> [Outbox.Change]? {
        let entryKeys = writes.map { keyFormat.entry($0.key.bytes) }
        let keys = entryKeys + [keyFormat.watermarkKey]
        guard let values = await tier.call({ try await $0.read(keys) }), values.count == keys.count else { return nil }

        // An earlier watermark is not a `removeAll` that this peer has missed. It may only stand in for one that the store has lost.
        let watermark = Self.stamp(of: values[writes.count])
        let clearedThrough = watermark.clock > registeredAt.clock ? watermark : Stamp.zero

        var superseded: [Outbox.Change] = []
        for (write, value) in zip(writes, values) where write.stamp < max(Self.stamp(of: value), clearedThrough) {
            superseded.append(write)
        }
        return superseded
    }

    private static func stamp(of value: [UInt8]?) -> Stamp {
        guard let value, let record = TierRecord(value) else { return .zero }
        return record.stamp
    }
}
