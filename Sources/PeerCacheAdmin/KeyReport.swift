package import PeerCacheCore
package import PeerCacheProtocol

/// The result of a lookup on the key page. Its properties mirror those of the public `KeyExplanation`.
package struct KeyReport: Sendable {
    /// The last write of the key, or the reason why its value was lost.
    package struct Event: Sendable {
        package var loss: WireMiss?
        package var age: TimeSpan?
        package var peer: String?

        package init(loss: WireMiss? = nil, age: TimeSpan? = nil, peer: String? = nil) {
            self.loss = loss
            self.age = age
            self.peer = peer
        }
    }

    package var slot: Int
    package var owner: String?
    package var replicas: [String]
    package var answeredBy: String?
    package var isStored: Bool
    package var stamp: String?
    package var ttlLeft: Duration?
    package var hasNearCopy: Bool
    package var lastRead: ValueSource?
    package var lastEvent: Event?
    package var dropReason: String?

    package init(
        slot: Int,
        owner: String? = nil,
        replicas: [String],
        answeredBy: String? = nil,
        isStored: Bool,
        stamp: String? = nil,
        ttlLeft: Duration? = nil,
        hasNearCopy: Bool,
        lastRead: ValueSource? = nil,
        lastEvent: Event? = nil,
        dropReason: String? = nil
    ) {
        self.slot = slot
        self.owner = owner
        self.replicas = replicas
        self.answeredBy = answeredBy
        self.isStored = isStored
        self.stamp = stamp
        self.ttlLeft = ttlLeft
        self.hasNearCopy = hasNearCopy
        self.lastRead = lastRead
        self.lastEvent = lastEvent
        self.dropReason = dropReason
    }
}

/// An error that explains why a key could not be looked up. The key page displays its message.
package struct KeyLookupError: Error, Sendable {
    let message: String

    package init(message: String) {
        self.message = message
    }

    package static let unknownCache = KeyLookupError(message: "This peer has no cache with that name.")
}
