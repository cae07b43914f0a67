internal import PeerCacheEngine

/// A cache's watermark in the backing store. An entry is invalid if its stamp is at or below the watermark's stamp.
struct TierWatermark: Sendable, Hashable {
    var stamp: Stamp
    /// The ID of the dataset in which the watermark was created. It never changes, because the entries refer to it.
    let datasetID: String
    /// The dataset's ``TierDataset/replicaActivity``, or zero if it was unknown.
    var replicaActivity: UInt64

    init(stamp: Stamp, in dataset: TierDataset) {
        self.stamp = stamp
        datasetID = dataset.id
        replicaActivity = dataset.replicaActivity ?? 0
    }

    /// Decodes the value of a cache's watermark key. Returns `nil` if the value is missing or is no watermark.
    init?(_ value: [UInt8]?) {
        guard let record = value.flatMap(TierRecord.init), case .watermark(let id, let activity) = record.content else { return nil }
        self.init(stamp: record.stamp, in: TierDataset(id: id, replicaActivity: activity))
    }

    /// Decodes a watermark like ``init(_:)``, but also returns `nil` if `current` may have lost writes since the watermark was created.
    /// - Parameter isDurable: Whether to accept any dataset.
    init?(_ value: [UInt8]?, in current: TierDataset, isDurable: Bool) {
        guard let stored = TierWatermark(value) else { return nil }
        guard isDurable || current.possibleLoss(since: stored.dataset) == nil else { return nil }
        self = stored
    }

    var dataset: TierDataset { TierDataset(id: datasetID, replicaActivity: replicaActivity) }

    /// Returns the write that stores this watermark with the given stamp.
    func write(to key: [UInt8], upTo stamp: Stamp) -> TierWrite {
        let record = TierRecord(stamp, .watermark(datasetID: datasetID, replicaActivity: replicaActivity))
        return (key: key, value: record.bytes, lifetime: nil)
    }
}
