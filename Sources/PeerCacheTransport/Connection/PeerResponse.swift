package import NIOCore
package import PeerCacheCore
package import PeerCacheProtocol
package import PeerCacheStore

/// The result of `PeerConnection.call`. Unlike `WireResponse`, it owns its memory.
package struct PeerResponse: Sendable {
    package var status: ResponseStatus
    package var value = ByteBuffer()
    package var ttlMilliseconds: UInt64?
    package var stamp = Stamp.zero
    package var placement: UInt64 = 0
    /// The sequence number of the last invalidation that was sent before this response. If it is 0, the value must not be near-cached.
    package var invalidationNumber: UInt64 = 0
    /// The responding peer has replicated all its writes up to this clock reading.
    package var replicatedThrough: UInt64 = 0
    /// Why the key was not cached when the request arrived. See ``WireResponse``.
    package var miss: WireMiss?
    /// The entry's source version, if the cache uses source versions.
    package var sourceVersion: UInt64 = 0
    /// Whether the value is a stored entry that has expired.
    package var isExpired = false
    /// The lease to load the key. Set if the status is `load`.
    package var lease: UInt64 { rare?.lease ?? 0 }
    /// Rarely used fields, which are boxed so that common responses stay cheap to copy.
    private var rare: RareFields?

    /// A human-readable message, which is usually empty.
    package var message: String { rare?.message ?? "" }
    /// The value's tags, if they were requested.
    package var tags: ValueTags { rare?.tags ?? .empty }

    private final class RareFields: Sendable {
        let message: String
        let tags: ValueTags
        let lease: UInt64

        init(message: String, tags: ValueTags, lease: UInt64) {
            self.message = message
            self.tags = tags
            self.lease = lease
        }
    }

    package init(status: ResponseStatus) {
        self.status = status
    }

    /// Copies the response out of the decoder's memory.
    init(_ wire: WireResponse) {
        status = wire.status
        if wire.value.count > 0 {
            value = ByteBuffer(bytes: wire.value)
        }
        ttlMilliseconds = wire.ttlMilliseconds
        stamp = wire.stamp
        placement = wire.placement
        invalidationNumber = wire.nearNumber
        replicatedThrough = wire.replicatedThrough
        miss = wire.miss
        sourceVersion = wire.sourceVersion
        isExpired = wire.isExpired
        guard wire.message.count > 0 || wire.tags.count > 0 || wire.lease != 0 else { return }
        rare = RareFields(message: String(decoding: wire.message, as: UTF8.self), tags: ValueTags(wire.tags) ?? .empty, lease: wire.lease)
    }

    /// Returns the response's header, which is kept while the value arrives in chunks.
    func withoutContent() -> PeerResponse {
        var head = self
        head.value = ByteBuffer()
        head.rare = tags.isEmpty && lease == 0 ? nil : RareFields(message: "", tags: tags, lease: lease)
        return head
    }
}

/// The task or callback that is waiting for a response.
enum PendingCall: Sendable {
    case task(UnsafeContinuation<Result<PeerResponse, PeerCallError>, Never>)
    case callback(@Sendable (Result<PeerResponse, PeerCallError>) -> Void)

    func resume(returning result: Result<PeerResponse, PeerCallError>) {
        switch self {
        case .task(let continuation):
            continuation.resume(returning: result)
        case .callback(let completion):
            completion(result)
        }
    }
}
