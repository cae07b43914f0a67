public import PeerCache
internal import PeerCacheEngine

/// Sends messages to the subscribers of a topic on all instances, including this one.
///
/// Each message is delivered at most once, and the messages from one instance arrive in the order in which they were published. There is
/// no history. Create a channel with `CachePeer.channel`. The handle is cheap to copy and safe to use from any task.
public struct MessageChannel<Message: Sendable>: Sendable {
    /// The maximum size of an encoded message, which is 128 KiB.
    static var messageBytesMax: Int { 128 * 1024 }

    fileprivate let peer: CachePeer
    fileprivate let hub: ChannelHub
    fileprivate let codec: ValueCodec<Message>

    /// Sends a message to the topic's current subscribers. This does not wait for other instances or for subscribers. It waits only if the
    /// peer is still starting, for at most the peer's `requestTimeout`.
    ///
    /// - Returns: False if the message is too large or cannot be encoded, or if the peer is not running. No subscriber receives the
    ///   message then. True does not confirm delivery.
    @discardableResult
    public func publish(_ message: Message, to topic: some CacheKey) async -> Bool {
        warnIfDisabled()
        // If the peer cannot start, the hub still numbers the message, so that other instances learn of the loss if they connect later.
        let isRunning = (try? await peer.cluster.lifecycle.waitUntilStarted()) != nil
        let payload = isRunning ? encode(message) : nil
        let isOpen = hub.publish(payload, to: Self.bytes(of: topic))
        let isSent = isOpen && payload != nil
        hub.counters.add(isSent ? .published : .rejected)
        return isSent
    }

    /// Subscribes to a topic. The subscription receives the messages that arrive from now on, even before you start iterating.
    ///
    /// - Parameters:
    ///   - topic: The topic, such as a chat room's name or a user's ID.
    ///   - bufferSize: How many unread messages to keep, at least 1. The buffer also holds at most 4 MiB. If it overflows, the oldest
    ///     messages are replaced by `.missed`.
    public func subscribe(to topic: some CacheKey, bufferSize: Int = 1024) -> ChannelSubscription<Message> {
        warnIfDisabled()
        let subscriber = Subscriber(to: Self.bytes(of: topic), of: hub, on: peer, countMax: max(1, bufferSize))
        return ChannelSubscription(subscriber, codec: codec)
    }

    private func warnIfDisabled() {
        guard peer.cluster.isObserver else { return }
        hub.warn(
            "Channel is disabled, because an observer is not connected to all instances; to use it, set the peer's `role` to `.peer`",
            reason: "this peer is an observer, which is the default in a command"
        )
    }

    private func encode(_ message: Message) -> [UInt8]? {
        let problem: String
        do {
            let buffer = try codec.encode(message)
            if buffer.readableBytes <= Self.messageBytesMax {
                return Array(buffer.readableBytesView)
            }
            problem = "it has \(buffer.readableBytes) bytes, and the limit is \(Self.messageBytesMax)"
        } catch {
            problem = "\(error)"
        }
        hub.warn("Cannot publish a message; its subscribers receive `.missed` instead", reason: problem)
        return nil
    }

    /// A topic is sent as a key, so a topic that is too long for a key is shortened and gets a hash of the whole topic as its suffix.
    private static func bytes(of topic: some CacheKey) -> [UInt8] {
        topic.withKeyBytes { bytes in
            if bytes.count < WireLimits.keyBytesMax {
                return Array(bytes)
            }
            let hash = withUnsafeBytes(of: publicHash(bytes).bigEndian) { Array($0) }
            return Array(bytes.prefix(WireLimits.keyBytesMax - hash.count)) + hash
        }
    }
}

extension CachePeer {
    /// Creates a channel whose messages are encoded by `codec`. Channels with the same name are connected across the cluster.
    ///
    /// If the name is invalid, the error is logged, and a later `run()` throws `.invalidConfiguration`. If this peer is an observer, a
    /// warning is logged when the channel is used. In both cases the channel publishes nothing, and its subscriptions are empty.
    ///
    /// - Parameters:
    ///   - name: The name of the channel, 1...100 bytes of UTF-8. A channel is never removed, so use topics for names that come and go.
    ///   - message: The message type.
    ///   - codec: Encodes the messages. A subscriber that cannot decode a message receives `.missed`.
    public func channel<Message: Sendable>(_ name: String, message: Message.Type, codec: ValueCodec<Message>) -> MessageChannel<Message> {
        // An observer is not an error, because commands such as migrations run the application's whole set-up on one.
        let isValid = validate("channel", named: name, problem: nil)
        guard isValid, !cluster.isObserver else {
            return MessageChannel(peer: self, hub: ChannelHub(name: name, cluster: cluster, isClosed: true), codec: codec)
        }
        let plugin = engine.plugins.first { ChannelPlugin(cluster: cluster) }
        plugin.firstSettings.check("message \(Message.self), codec \(codec.name)", name: name, logger: logger)
        return MessageChannel(peer: self, hub: plugin.hub(named: name), codec: codec)
    }

    /// Creates a channel whose messages are encoded as JSON.
    public func channel<Message: Codable & Sendable>(_ name: String, message: Message.Type) -> MessageChannel<Message> {
        channel(name, message: message, codec: .json)
    }
}
