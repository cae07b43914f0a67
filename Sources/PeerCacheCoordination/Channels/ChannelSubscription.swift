internal import PeerCache
internal import PeerCacheEngine
internal import ServiceLifecycle

/// An element of a ``ChannelSubscription``.
public enum SubscriptionEvent<Message: Sendable>: Sendable {
    /// A message that was published to the topic.
    case message(Message)
    /// One or more messages may have been lost. Reload the state that the messages describe, for example from the database.
    case missed
}

extension SubscriptionEvent: Equatable where Message: Equatable {}

/// The events of one topic. The sequence ends when the iterating task is cancelled. If that task shuts down gracefully or the peer
/// stops, the sequence ends after the buffered events.
///
/// Iterate over a subscription from one task, because each event is returned only once. To unsubscribe, release the subscription and its
/// iterator.
public struct ChannelSubscription<Message: Sendable>: AsyncSequence, Sendable {
    /// The delay before an iteration that began too late ends. Without it, a loop that resubscribes would occupy a thread.
    private static var lateEndDelay: Duration { .milliseconds(100) }

    private let subscriber: Subscriber
    private let codec: ValueCodec<Message>

    init(_ subscriber: Subscriber, codec: ValueCodec<Message>) {
        self.subscriber = subscriber
        self.codec = codec
    }

    /// Returns an iterator over the events that have not been read yet.
    public func makeAsyncIterator() -> AsyncIterator {
        let isShuttingDown = Task.isShuttingDownGracefully
        if isShuttingDown {
            subscriber.hub.warn(
                "Subscription began during a graceful shutdown; if you resubscribe in a loop, check `Task.isShuttingDownGracefully`",
                reason: "subscriptions end when their service shuts down"
            )
        }
        let isLate = isShuttingDown || subscriber.mailbox.isFinished
        subscriber.finishOnGracefulShutdown()
        return AsyncIterator(subscription: self, isLate: isLate)
    }

    /// Iterates over the events of a subscription.
    public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
        fileprivate let subscription: ChannelSubscription
        /// Whether the subscription was already ending when the iteration began.
        fileprivate let isLate: Bool

        /// Waits for the next event. Returns nil if the task is cancelled or shutting down, or if the peer has stopped.
        @concurrent
        public mutating func next() async -> SubscriptionEvent<Message>? {
            await subscription.next(isLate: isLate)
        }

        /// Like ``next()``, but stays on the caller's executor.
        public mutating func next(isolation _: isolated (any Actor)?) async -> SubscriptionEvent<Message>? {
            await subscription.next(isLate: isLate)
        }
    }

    private func next(isLate: Bool) async -> SubscriptionEvent<Message>? {
        guard let event = await subscriber.mailbox.next() else {
            if isLate {
                try? await ClusterClock.sleep(for: Self.lateEndDelay)
            }
            return nil
        }
        if case .message(let envelope) = event {
            // Decoding happens here instead of on the event loop, so an expensive message does not delay other requests.
            do {
                return .message(try envelope.decoded(by: codec))
            } catch {
                subscriber.hub.warn("Cannot decode a message; use compatible message types on all instances", reason: "\(error)")
            }
        }
        subscriber.hub.counters.add(.missed)
        return .missed
    }
}
