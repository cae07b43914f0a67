/// The keys that a batch read requests from one remote owner.
///
/// The keys are divided into batches that are sent one after another, because a single request can already make the owner load
/// ``LoadLimiter/maxConcurrency`` keys at once.
struct OwnerRequests: Sendable {
    /// The keys of one request.
    struct Batch: Sendable {
        /// The indices of the keys in the caller's list.
        let indices: ArraySlice<Int>
        /// The keys in the format of ``WireKeys``.
        let body: [UInt8]
    }

    /// The maximum total size of the keys in one request. The request must fit in a frame.
    private static let batchBytesMax = 128 * 1024

    let owner: PeerID
    /// The indices of the keys in the caller's list. A key that must be requested again is appended again.
    var indices: [Int] = []
    private var sentCount = 0

    init(owner: PeerID) {
        self.owner = owner
    }

    /// Returns the next keys to send, or `nil` if all have been sent.
    mutating func nextBatch(from keys: KeyList) -> Batch? {
        guard sentCount < indices.count else { return nil }
        let start = sentCount
        let limit = min(indices.count, start + WireLimits.keysMax)

        let estimatedBytes = keys.bytes.count * (limit - start) / keys.count
        var body: [UInt8] = []
        body.reserveCapacity(min(estimatedBytes, Self.batchBytesMax))

        var end = start
        keys.bytes.withUnsafeBytes { bytes in
            while end < limit {
                let range = keys.wireRange(indices[end])
                guard body.count + range.count <= Self.batchBytesMax else { break }
                body.append(contentsOf: UnsafeRawBufferPointer(rebasing: bytes[range]))
                end += 1
            }
        }
        sentCount = end
        return Batch(indices: indices[start..<end], body: body)
    }
}
