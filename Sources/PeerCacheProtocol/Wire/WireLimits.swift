package import PeerCacheCore

/// The limits that both ends of a connection must agree on. Sizes are checked before any memory is allocated.
package enum WireLimits {
    /// The maximum size of a frame's payload.
    package static let frameBytesMax = 320 * 1024
    /// Larger values are sent in chunks of this size.
    package static let chunkBytes = 256 * 1024
    /// The longest time to live. The wire adds 1 to every TTL, so that zero can mean that there is none.
    package static let ttlMax = TimeToLive(milliseconds: .max - 1)
    /// The size of the big-endian length that precedes each frame.
    package static let frameLengthBytes = 4
    package static let keyBytesMax = 1024
    /// Callers stop waiting for a peer that has been unresponsive for this long, even if their deadline is later.
    package static var unresponsiveTimeout: TimeSpan { .milliseconds(2_500) }
    package static let cacheNameBytesMax = 128
    package static let messageBytesMax = 1024
    /// A larger trace context is omitted by the sender and ignored by the receiver.
    package static let traceBytesMax = 1024
    /// The maximum number of items in a repeated field.
    package static let itemsMax = 4096
    /// The maximum number of keys in a `getMany` request.
    package static let keysMax = 1024
    package static let membersMax = 4096
    /// The upper bound for the configurable value size limit.
    package static let valueBytesCeiling = 64 * 1024 * 1024
    /// Once a frame reaches this size, the next item starts a new frame.
    package static let frameBytesTarget = 64 * 1024
    /// The number of items at which a frame is full. Receivers reject frames that exceed ``itemsMax`` or need too much memory to decode.
    package static let frameItemsTarget = 1024
}
