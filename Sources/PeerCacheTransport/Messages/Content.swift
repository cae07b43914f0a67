package import NIOCore
package import PeerCacheCore
package import PeerCacheProtocol
package import PeerCacheStore

/// The payload of a write, which replaces the key's stored entry.
package enum Content: Sendable {
    case value(ByteBuffer, ttl: Duration?, isFill: Bool, tags: ValueTags = .empty)
    /// A removal. In a versioned cache, `version` comes from the data source. If it is `nil`, the value is removed whatever its version.
    case tombstone(version: UInt64? = nil)
    /// The loader found no value.
    case absence(ttl: Duration)

    package init(_ view: ContentView) {
        switch view {
        case .value(let bytes, let ttl, let kind, let tags):
            self = .value(ByteBuffer(bytes: bytes), ttl: ttl, isFill: kind == .fill, tags: ValueTags(tags) ?? .empty)
        case .tombstone(let version):
            self = .tombstone(version: version)
        case .absence(let ttl):
            self = .absence(ttl: ttl)
        }
    }

    /// The value if it is large enough to be sent in chunks, and otherwise `nil`.
    package var large: ByteBuffer? {
        guard case .value(let value, _, _, _) = self, value.readableBytes > WireLimits.chunkBytes else { return nil }
        return value
    }

    /// Whether storing this content leaves the key without a value.
    package var isRemoval: Bool {
        if case .value = self {
            false
        } else {
            true
        }
    }
}

/// A `Content` that borrows its bytes, for example from a request's frame.
package enum ContentView {
    case value(UnsafeRawBufferPointer, ttl: Duration?, WriteKind, tags: UnsafeRawBufferPointer = .empty)
    case tombstone(version: UInt64?)
    case absence(ttl: Duration)
}

/// The action that an update has decided to take on a key.
package enum UpdateAction: Sendable {
    case keep
    /// - Parameter preserving: The attributes that the new value inherits from the stored one.
    case write(Content, preserving: PreservedAttributes = [])

    package struct PreservedAttributes: OptionSet, Sendable {
        package let rawValue: UInt8

        /// The new value expires when the stored value would have expired. The new value's own TTL is ignored.
        package static let expiry = PreservedAttributes(rawValue: 1)
        package static let tags = PreservedAttributes(rawValue: 2)

        package init(rawValue: UInt8) {
            self.rawValue = rawValue
        }
    }
}

/// The result of a successful read: an encoded value and its metadata.
package struct FoundValue: Sendable {
    package var bytes: ByteBuffer
    /// The boxed original, if it was loaded in this process. Callers receive it only if the codec cannot decode `bytes`.
    package var object: (any AnyObject & Sendable)?
    package var stamp: Stamp
    /// The remaining TTL, or `nil` if the value does not expire.
    package var ttl: TimeToLive?
    package var source: ValueSource
    /// Whether the value may be put in the near cache.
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
