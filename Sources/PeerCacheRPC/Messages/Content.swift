/// What a write puts in place of what is held.
package enum Content: Sendable {
    case value(ByteBuffer, ttl: Duration?, isFill: Bool, tags: ValueTags = .empty)
    /// The version of the data source, in caches that have versions; nil: newer than what is held.
    case tombstone(version: UInt64? = nil)
    /// The loader found no value.
    case absence(ttl: Duration)

    /// Copies borrowed content.
    package init(_ view: ContentView) {
        switch view {
        case .value(let bytes, let ttl, let kind, let tags):
            self = .value(ByteBuffer(bytes: bytes), ttl: ttl, isFill: kind == .fill, tags: ValueTags(tags) ?? .empty)
        case .tombstone(let version): self = .tombstone(version: version)
        case .absence(let ttl): self = .absence(ttl: ttl)
        }
    }

    /// The value, when it has to travel in chunks.
    package var large: ByteBuffer? {
        if case .value(let value, _, _, _) = self, value.readableBytes > WireLimits.chunkBytes { value } else { nil }
    }

    package func withView<Result>(_ body: (ContentView) throws -> Result) rethrows -> Result {
        switch self {
        case .value(let value, let ttl, let isFill, let tags):
            try tags.bytes.withUnsafeBytes { tags in
                try value.withUnsafeReadableBytes { try body(.value($0, ttl: ttl, isFill ? .fill : .explicit, tags: tags)) }
            }
        case .tombstone(let version): try body(.tombstone(version: version))
        case .absence(let ttl): try body(.absence(ttl: ttl))
        }
    }

    /// Nothing can be read when it is stored.
    package var isRemoval: Bool { if case .value = self { false } else { true } }
}

/// Content whose bytes are borrowed, as those of a request are.
package enum ContentView {
    case value(UnsafeRawBufferPointer, ttl: Duration?, WriteKind, tags: UnsafeRawBufferPointer = .init(start: nil, count: 0))
    case tombstone(version: UInt64?)
    case absence(ttl: Duration)

}

/// What becomes of a key.
package enum Change: Sendable {
    case keep
    /// - Parameter keeps: what the value takes over from the held one.
    case write(Content, keeps: Kept = [])

    package struct Kept: OptionSet, Sendable {
        package let rawValue: UInt8

        /// It ends when the held one would have, whatever its own ttl.
        package static let end = Kept(rawValue: 1)
        package static let tags = Kept(rawValue: 2)

        package init(rawValue: UInt8) { self.rawValue = rawValue }

    }
}

/// A value that a read found.
package struct Found: Sendable {
    package var bytes: ByteBuffer
    /// The boxed value, when it was loaded in this process.
    package var object: (any AnyObject & Sendable)?
    package var stamp: Stamp
    /// Nil: does not expire.
    package var ttlMilliseconds: UInt64?
    package var source: ValueSource
    /// Near copies may be made.
    package var isCacheable = true
    /// A peer of commit a5176cb does not report the tags of a value that it has just loaded.
    package var tags = ValueTags.empty

    package init(
        bytes: ByteBuffer, object: (any AnyObject & Sendable)? = nil, stamp: Stamp, ttlMilliseconds: UInt64?, source: ValueSource,
        isCacheable: Bool = true, tags: ValueTags = .empty
    ) {
        (self.bytes, self.object, self.stamp, self.ttlMilliseconds) = (bytes, object, stamp, ttlMilliseconds)
        (self.source, self.isCacheable, self.tags) = (source, isCacheable, tags)
    }

    package func withTags(if isWanted: Bool) -> Found {
        var found = self
        if !isWanted { found.tags = .empty }
        return found
    }
}

/// A key as peers know it: its bytes, and their hash under the cache's secret, which says who holds it.
package struct HashedKey: Sendable {
    package let bytes: [UInt8]
    package let hash: UInt64

    package init(bytes: [UInt8], hash: UInt64) { (self.bytes, self.hash) = (bytes, hash) }

    package var slot: Slot { Slot(hash: hash) }

    package func withView<Result>(_ body: (KeyView) throws -> Result) rethrows -> Result {
        try bytes.withUnsafeBytes { try body(KeyView(bytes: $0, hash: hash)) }
    }
}

/// A key whose bytes are borrowed, as those of a request are.
package struct KeyView {
    package let bytes: UnsafeRawBufferPointer
    package let hash: UInt64

    package init(bytes: UnsafeRawBufferPointer, hash: UInt64) { (self.bytes, self.hash) = (bytes, hash) }
}

/// Where a read was answered. The public `ReadSource` describes the cases.
package enum ValueSource: UInt64, Sendable { case near, own, peer, fallback, loaded, absent }

extension Duration {
    /// Saturates.
    package init(milliseconds: UInt64) { self = .milliseconds(Int64(clamping: milliseconds)) }
}
