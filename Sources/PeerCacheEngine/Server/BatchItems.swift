/// Builds the body of a `getMany` response. Keys that the caller must read individually are omitted.
struct BatchItems: Sendable {
    /// The maximum size of the body. A body of this size is still small enough to be sent without chunking.
    static let bytesMax = 224 * 1024
    private static let estimatedItemBytes = 128

    /// The hashes of the requested keys.
    private let hashes: [UInt64]
    private let subscribers: ReplicaSubscribers
    private let withTags: Bool
    private var bytes: [UInt8] = []
    /// The lowest invalidation sequence number among the items. Zero forbids near-caching, so one zero forbids it for all items.
    private var lowestNearNumber: UInt64?

    var isEmpty: Bool { bytes.isEmpty }

    init(hashes: [UInt64], subscribers: ReplicaSubscribers, withTags: Bool) {
        self.hashes = hashes
        self.subscribers = subscribers
        self.withTags = withTags
        bytes.reserveCapacity(hashes.count * Self.estimatedItemBytes)
    }

    mutating func append(absent index: Int) {
        WireItems.append(absent: index, to: &bytes)
    }

    mutating func append(unloaded index: Int) {
        WireItems.append(unloaded: index, to: &bytes)
    }

    mutating func append(_ index: Int, _ value: UnsafeRawBufferPointer, _ metadata: WireItem.NearCacheMetadata?) {
        let tagByteCount = metadata?.tags.bytes.count ?? 0
        if bytes.count + value.count + tagByteCount <= Self.bytesMax {
            WireItems.append(index: index, value: value, metadata: metadata, to: &bytes)
        }
    }

    /// Appends a value from another member. The caller is not registered for its invalidations.
    mutating func append(forwarded found: FoundValue, _ index: Int, usesNear: Bool) {
        recordNearNumber(0)
        let metadata = usesNear ? WireItem.NearCacheMetadata(stamp: found.stamp, ttl: found.ttl, tags: found.tags) : nil
        found.bytes.withUnsafeReadableBytes { append(index, $0, metadata) }
    }

    /// Appends the result of a load.
    /// - Parameters:
    ///   - nearNumber: The invalidation sequence number, or `nil` if the caller does not use its near cache.
    ///   - hasLoader: Whether this peer has a loader. If not, a miss is reported as unloaded, so that the caller can try its own loader.
    mutating func append(_ result: LoadResult, _ index: Int, nearNumber: UInt64?, hasLoader: Bool) {
        if let nearNumber {
            recordNearNumber(nearNumber)
        }
        switch result {
        case .value(let loaded):
            var metadata: WireItem.NearCacheMetadata?
            if nearNumber != nil {
                let tags = withTags ? loaded.tags : .empty
                metadata = WireItem.NearCacheMetadata(stamp: loaded.stamp, ttl: loaded.ttl, tags: tags)
            }
            loaded.bytes.withUnsafeReadableBytes { append(index, $0, metadata) }
        case .absent:
            if hasLoader {
                append(absent: index)
            } else {
                append(unloaded: index)
            }
        case .lease, .tooLarge, .notServing, .refused, .failed:
            break
        }
    }

    mutating func recordNearNumber(_ number: UInt64) {
        lowestNearNumber = min(lowestNearNumber ?? .max, number)
    }

    /// Sends the response once all keys are settled.
    func send(_ reply: Reply) {
        guard let replicas = subscribers.settle(all: hashes) else {
            sendNow(reply)
            return
        }
        reply.respond(after: replicas) { sendNow(reply) }
    }

    private func sendNow(_ reply: Reply) {
        bytes.withUnsafeBytes { reply.send(borrowed: $0, nearNumber: lowestNearNumber ?? 0) }
    }
}
