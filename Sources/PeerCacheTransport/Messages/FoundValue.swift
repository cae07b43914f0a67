package import NIOCore
package import PeerCacheCore
package import PeerCacheProtocol
package import PeerCacheStore

/// The result of a successful read: an encoded value and its metadata.
package struct FoundValue: Sendable {
    package var bytes: ByteBuffer
    /// The boxed original, if it was loaded in this process. Callers receive it only if the codec cannot decode `bytes`.
    package var object: (any AnyObject & Sendable)?
    package var stamp: Stamp
    /// The remaining TTL, or `nil` if the value does not expire.
    package var ttl: TimeToLive?
    package var source: ValueSource
    /// Whether the near cache may serve the value without validating it first.
    package var isCacheable = true
    /// Whether the value is a stored entry that has expired. A TTL of zero alone can also mean that the value must not be stored.
    package var isExpired = false
    /// The value's tags.
    package var tags = ValueTags.empty

    package init(
        bytes: ByteBuffer,
        object: (any AnyObject & Sendable)? = nil,
        stamp: Stamp,
        ttl: TimeToLive?,
        source: ValueSource,
        isCacheable: Bool = true,
        isExpired: Bool = false,
        tags: ValueTags = .empty
    ) {
        self.bytes = bytes
        self.object = object
        self.stamp = stamp
        self.ttl = ttl
        self.source = source
        self.isCacheable = isCacheable
        self.isExpired = isExpired
        self.tags = tags
    }
}
