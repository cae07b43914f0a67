package import PeerCacheEngine

extension CacheTier {
    /// A missing record supersedes nothing, because the store may have evicted it or never received it.
    package func supersededWrites(among writes: [Outbox.Change]) async -> [Outbox.Change]? {
        let entryKeys = writes.map { keyFormat.entry($0.key.bytes) }
        let keys = entryKeys + [keyFormat.watermarkKey]
        let values = await tier.call(waitingUntil: callerDeadline) { try await $0.read(keys) }
        guard let values, values.count == keys.count else { return nil }

        let watermark = Self.stamp(of: values[writes.count])
        let clearedThrough = mayBeMissedClear(watermark) ? watermark : Stamp.zero

        var superseded: [Outbox.Change] = []
        for (write, value) in zip(writes, values) where write.stamp < max(Self.stamp(of: value), clearedThrough) {
            superseded.append(write)
        }
        return superseded
    }

    /// Whether a watermark may come from a `removeAll` that this peer has missed. Other watermarks leave the values in memory valid, for
    /// example after an overflow of the outbox.
    private func mayBeMissedClear(_ watermark: Stamp) -> Bool {
        guard watermark.origin != tier.cluster.me.originTag else { return false }
        let lastContact = tier.state.withLock { $0.lastContact }
        return watermark.clock > max(lastContact, registeredAt.clock)
    }

    private static func stamp(of value: [UInt8]?) -> Stamp {
        guard let value, let record = TierRecord(value) else { return .zero }
        return record.stamp
    }
}
