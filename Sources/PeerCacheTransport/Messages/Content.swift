package import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
package import PeerCacheStore

/// The payload of a write, which replaces the key's stored entry.
package enum Content: Sendable {
    case value(ByteBuffer, ttl: Duration?, isFill: Bool, tags: ValueTags = .empty)
    /// A removal. In a versioned cache, `version` comes from the data source. If it is `nil`, the value is removed whatever its version.
    case tombstone(version: UInt64? = nil)
    /// The loader found no value.
    case absence(ttl: Duration, tags: ValueTags)

    package init(_ view: ContentView) {
        switch view {
        case .value(let bytes, let ttl, let kind, let tags):
            self = .value(ByteBuffer(bytes: bytes), ttl: ttl, isFill: kind == .fill, tags: ValueTags(tags) ?? .empty)
        case .tombstone(let version):
            self = .tombstone(version: version)
        case .absence(let ttl, let tags):
            self = .absence(ttl: ttl, tags: ValueTags(tags) ?? .unknown)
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
    case absence(ttl: Duration, tags: UnsafeRawBufferPointer)
}
