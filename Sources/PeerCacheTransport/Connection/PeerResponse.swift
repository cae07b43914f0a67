package import NIOCore
package import PeerCacheCore
package import PeerCacheProtocol
package import PeerCacheStore

/// Why a call to a peer did not bring an answer.
package enum PeerCallError: Error, Hashable, Sendable {
    /// No answer before the deadline. The request may have been carried out.
    case timedOut
    /// The connection ended. The request may have been carried out.
    case closed
    /// A queue of this connection is full; nothing was sent.
    case overloaded
    /// The calling task was cancelled.
    case cancelled
    /// There is no connection to the peer; nothing was sent.
    case unreachable
}

/// An answer, in memory of its own.
package struct PeerResponse: Sendable {
    package var status: ResponseStatus
    package var value = ByteBuffer()
    package var ttlMilliseconds: UInt64?
    package var stamp = Stamp.zero
    package var placement: UInt64 = 0
    /// Number of the last invalidation before this answer; 0: no near copy may be kept.
    package var near: UInt64 = 0
    /// As in ``WireResponse``.
    package var turn: UInt64 { near }
    package var isUnsure: Bool { near != 0 }
    /// All writes of the answering peer up to this clock have a copy.
    package var copiedThrough: UInt64 = 0
    /// As in ``WireResponse``.
    package var miss: WireMiss?
    /// Of what is held, in caches that have versions of their source.
    package var sourceVersion: UInt64 = 0
    /// To load the key, with the status `load`.
    package var lease: UInt64 { rare?.lease ?? 0 }
    /// What few answers have, out of the way of those that are copied most.
    private var rare: Rare?

    /// For people; usually empty.
    package var message: String { rare?.message ?? "" }
    /// Of the value, if they were asked for.
    package var tags: ValueTags { rare?.tags ?? .empty }

    private final class Rare: Sendable {
        let message: String
        let tags: ValueTags
        let lease: UInt64

        init(message: String, tags: ValueTags, lease: UInt64) { (self.message, self.tags, self.lease) = (message, tags, lease) }
    }

    package init(status: ResponseStatus) { self.status = status }

    /// Copies what the wire's pointers lead to.
    init(_ wire: WireResponse) {
        status = wire.status
        if wire.value.count > 0 { value = ByteBuffer(bytes: wire.value) }
        ttlMilliseconds = wire.ttlMilliseconds
        stamp = wire.stamp
        placement = wire.placement
        near = wire.near
        copiedThrough = wire.copiedThrough
        miss = wire.miss
        sourceVersion = wire.sourceVersion
        guard wire.message.count > 0 || wire.tags.count > 0 || wire.lease != 0 else { return }
        rare = Rare(message: String(decoding: wire.message, as: UTF8.self), tags: ValueTags(wire.tags) ?? .empty, lease: wire.lease)
    }

    /// The head of an answer whose value follows in chunks.
    func withoutContent() -> PeerResponse {
        var head = self
        (head.value, head.rare) = (ByteBuffer(), tags.isEmpty && lease == 0 ? nil : Rare(message: "", tags: tags, lease: lease))
        return head
    }
}

/// Who waits for an answer.
enum PendingCall: Sendable {
    case task(UnsafeContinuation<Result<PeerResponse, PeerCallError>, Never>)
    case callback(@Sendable (Result<PeerResponse, PeerCallError>) -> Void)

    func resume(returning answer: Result<PeerResponse, PeerCallError>) {
        switch self {
        case .task(let continuation): continuation.resume(returning: answer)
        case .callback(let completion): completion(answer)
        }
    }
}
