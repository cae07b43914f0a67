import Foundation
import PeerCache
import PeerCacheCoordination
import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

private final class Cart: Codable, Sendable {}

private struct Order: Codable {
    var cart: Cart?
}

private indirect enum Change: Codable {
    case placed([String: Order])
}

private struct UnreflectedOrder: Codable, CustomReflectable {
    var cart = Cart()

    var customMirror: Mirror { Mirror(self, children: [:], displayStyle: .struct) }
}

private struct ChatLine: Codable, Equatable {
    enum Content: Codable, Equatable {
        case typing
        case text(String)
        case image(Data, source: URL?)
    }

    var id = UUID()
    var sentAt = Date(timeIntervalSinceReferenceDate: 0)
    var contents: [String: [Content]] = ["en": [.typing, .text("Hello"), .image(Data(count: 100), source: URL(string: "a.png"))]]
}

extension ChannelSubscription {
    fileprivate func nextMessage() async -> Message? {
        for await case .message(let message) in self {
            return message
        }
        return nil
    }
}

@Suite(.simulated, .timeLimit(.minutes(2))) struct MessageSharingTests {
    /// Publishes to three subscribers on each of two peers. Expects that they and the publisher all have different objects.
    private func expectSeparateCarts<Value: Codable & Sendable>(in message: Value, cart: (Value) -> Cart?) async throws {
        try await withTestCluster(2) { cluster in
            let channels = cluster.peers.map { $0.channel("orders", message: Value.self) }
            let subscriptions = channels.flatMap { channel in (0..<3).map { _ in channel.subscribe(to: 1) } }
            await channels[0].publish(message, to: 1)
            var messages = [message]
            for subscription in subscriptions {
                messages.append(try #require(await subscription.nextMessage()))
            }
            let identities = Set(messages.compactMap(cart).map { ObjectIdentifier($0) })
            #expect(identities.count == messages.count)
        }
    }

    @Test func eachSubscriberGetsItsOwnObject() async throws {
        try await expectSeparateCarts(in: Cart()) { $0 }
    }

    @Test func eachSubscriberGetsItsOwnNestedObject() async throws {
        try await expectSeparateCarts(in: Order(cart: Cart())) { $0.cart }
        try await expectSeparateCarts(in: [Order(), Order(cart: Cart()), Order()]) { $0[1].cart }
        try await expectSeparateCarts(in: Change.placed(["a": Order(cart: Cart())])) { change in
            switch change {
            case .placed(let orders):
                orders["a"]?.cart
            }
        }
    }

    @Test func customMirrorDoesNotHideAnObject() async throws {
        try await expectSeparateCarts(in: UnreflectedOrder()) { $0.cart }
    }

    @Test func messageWithoutObjectsIsDecodedOnce() async throws {
        let decodeCount = Lock(0)
        var codec = ValueCodec<ChatLine>.json
        codec.decode = { bytes in
            decodeCount.withLock { $0 += 1 }
            return try ValueCodec<ChatLine>.json.decode(bytes)
        }
        let channel = try CachePeer.alone().channel("chat", message: ChatLine.self, codec: codec)
        let subscriptions = (0..<3).map { _ in channel.subscribe(to: 1) }
        let line = ChatLine()
        await channel.publish(line, to: 1)
        for subscription in subscriptions {
            #expect(await subscription.nextMessage() == line)
        }
        let count = decodeCount.withLock { $0 }
        #expect(count == 1)
    }

    @Test func eachSubscriberUsesItsOwnCodec() async throws {
        let peer = try CachePeer.alone()
        let channel = peer.channel("chat", message: String.self, codec: .json)
        let decoded = channel.subscribe(to: 1)
        let raw = peer.channel("chat", message: String.self, codec: .utf8).subscribe(to: 1)
        await channel.publish("Hello", to: 1)
        #expect(await decoded.nextMessage() == "Hello")
        #expect(await raw.nextMessage() == "\"Hello\"")
    }
}
