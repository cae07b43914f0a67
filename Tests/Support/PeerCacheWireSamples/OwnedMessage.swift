internal import PeerCacheCore
package import PeerCacheMembership
package import PeerCacheProtocol

/// A wire message that owns its memory, so that tests can compare an encoded message with the decoded one.
package enum OwnedMessage: Hashable, Sendable {
    case hello(MemberRecord, SettingsFingerprint)
    case gossip(GossipMessage)
    case invalidation(WireInvalidation)
    case request(OwnedRequest)
    case unknownRequest(id: UInt64)
    case response(OwnedResponse)
    case chunk(id: UInt64, isResponse: Bool, bytes: [UInt8])
    case chunksAcknowledged(chunks: Int)
    case cancel(id: UInt64)
    case goodbye(Goodbye)

    package init(_ message: WireMessage) {
        switch message {
        case .hello(let hello):
            self = .hello(hello.record, hello.settings)
        case .gossip(let gossip):
            self = .gossip(gossip)
        case .invalidation(let wire):
            self = .invalidation(wire)
        case .request(let request):
            self = .request(OwnedRequest(request))
        case .unknownRequest(let id):
            self = .unknownRequest(id: id)
        case .response(let response):
            self = .response(OwnedResponse(response))
        case .chunk(let id, let isResponse, let bytes):
            self = .chunk(id: id, isResponse: isResponse, bytes: Array(bytes))
        case .chunksAcknowledged(let chunks):
            self = .chunksAcknowledged(chunks: chunks)
        case .cancel(let id):
            self = .cancel(id: id)
        case .goodbye(let goodbye):
            self = .goodbye(goodbye)
        }
    }

    /// Appends the message to a frame. An unknown request cannot be encoded and is left out.
    package func encode(_ append: WireEncoder.Append) {
        switch self {
        case .hello(let record, let settings):
            var hello = WireHello(record: record, settings: settings)
            hello.clockWeight = 1
            WireEncoder.hello(hello, append: append)
        case .gossip(let gossip):
            WireEncoder.gossip(gossip, append: append)
        case .invalidation(let wire):
            WireEncoder.invalidation(wire, append: append)
        case .request(let request):
            request.withWire { WireEncoder.request($0, append: append) }
        case .unknownRequest:
            break
        case .response(let response):
            response.withWire { WireEncoder.response($0, append: append) }
        case .chunk(let id, let isResponse, let bytes):
            bytes.withUnsafeBytes { WireEncoder.chunk(id: id, isResponse: isResponse, bytes: $0, append: append) }
        case .chunksAcknowledged(let chunks):
            WireEncoder.acknowledge(chunks: chunks, append: append)
        case .cancel(let id):
            WireEncoder.cancel(id: id, append: append)
        case .goodbye(let goodbye):
            WireEncoder.goodbye(goodbye, append: append)
        }
    }

    /// The position of this message's kind in the delivery order. A decoder groups a frame's messages by kind, and delivers the groups in
    /// that order.
    package var rank: Int {
        switch self {
        case .hello:
            0
        case .gossip:
            1
        case .invalidation:
            2
        case .request, .unknownRequest:
            3
        case .response:
            4
        case .chunk:
            5
        case .chunksAcknowledged:
            6
        case .cancel:
            7
        case .goodbye:
            8
        }
    }
}
