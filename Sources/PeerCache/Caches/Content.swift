internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// What a write puts in place of what is held.
enum Content: Sendable {
    case value(ByteBuffer, ttl: Duration?, isFill: Bool, tags: ValueTags = .empty)
    /// The version of the data source, in caches that have versions; nil: newer than what is held.
    case tombstone(version: UInt64? = nil)
    /// The loader found no value.
    case absence(ttl: Duration)

    /// Copies what a request brings.
    init(_ request: WireRequest) {
        switch ContentView(request) {
        case .value(let bytes, let ttl, let kind, let tags):
            self = .value(ByteBuffer(bytes: bytes), ttl: ttl, isFill: kind == .fill, tags: ValueTags(tags) ?? .empty)
        case .tombstone(let version): self = .tombstone(version: version)
        case .absence(let ttl): self = .absence(ttl: ttl)
        }
    }

    /// The value, when it has to travel in chunks.
    var large: ByteBuffer? {
        if case .value(let value, _, _, _) = self, value.readableBytes > WireLimits.chunkBytes { value } else { nil }
    }

    func withView<Result>(_ body: (ContentView) throws -> Result) rethrows -> Result {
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
    var isRemoval: Bool { if case .value = self { false } else { true } }
}

/// Content whose bytes are borrowed, as those of a request are.
enum ContentView {
    case value(UnsafeRawBufferPointer, ttl: Duration?, WriteKind, tags: UnsafeRawBufferPointer = .init(start: nil, count: 0))
    case tombstone(version: UInt64?)
    case absence(ttl: Duration)

    init(_ request: WireRequest) {
        let ttl = request.ttlMilliseconds.map(Duration.init(milliseconds:)),
            kind: WriteKind = request.flags.contains(.fill) ? .fill : .explicit
        if !request.tags.isEmpty {
            self = .value(request.value, ttl: ttl, kind, tags: request.tags)
        } else if request.flags.contains(.tombstone), request.kind == .apply || request.kind == .store,
            WireAbsence.isMeant(by: request.value)
        {
            self = .absence(ttl: Duration(milliseconds: request.ttlMilliseconds ?? 0))
        } else if request.flags.contains(.tombstone) || request.kind == .remove {
            self = .tombstone(version: SourceVersion.read(request.value))
        } else {
            self = .value(request.value, ttl: ttl, kind, tags: request.tags)
        }
    }
}

/// What becomes of a key.
enum Change: Sendable {
    case keep
    /// - Parameter keeps: what the value takes over from the held one.
    case write(Content, keeps: Kept = [])

    struct Kept: OptionSet, Sendable {
        let rawValue: UInt8

        /// It ends when the held one would have, whatever its own ttl.
        static let end = Kept(rawValue: 1)
        static let tags = Kept(rawValue: 2)

        /// As a request says it.
        var flags: RequestFlags {
            var flags = RequestFlags.none
            if contains(.end) { flags.formUnion(.sameEnd) }
            if contains(.tags) { flags.formUnion(.sameTags) }
            return flags
        }

        init(rawValue: UInt8) { self.rawValue = rawValue }

        init(_ flags: RequestFlags) {
            self = []
            if flags.contains(.sameEnd) { formUnion(.end) }
            if flags.contains(.sameTags) { formUnion(.tags) }
        }
    }
}

/// A write that is done.
struct Written: Sendable {
    var stamp: Stamp
    /// A near copy of what was written may be made.
    var isCacheable: Bool
}

/// A value that a read found.
struct Found: Sendable {
    var bytes: ByteBuffer
    /// The boxed value, when it was loaded in this process.
    var object: (any AnyObject & Sendable)?
    var stamp: Stamp
    /// Nil: does not expire.
    var ttlMilliseconds: UInt64?
    var source: ReadSource
    /// Near copies may be made.
    var isCacheable = true
    /// A peer of commit a5176cb does not report the tags of a value that it has just loaded.
    var tags = ValueTags.empty
}

extension Found {
    init(_ response: PeerResponse, source: ReadSource) {
        self.init(
            bytes: response.value, object: nil, stamp: response.stamp, ttlMilliseconds: response.ttlMilliseconds, source: source,
            tags: response.tags)
    }
}

/// A key as peers know it: its bytes, and their hash under the cache's secret, which says who holds it.
struct HashedKey: Sendable {
    let bytes: [UInt8]
    let hash: UInt64

    var slot: Slot { Slot(hash: hash) }

    func withView<Result>(_ body: (KeyView) throws -> Result) rethrows -> Result {
        try bytes.withUnsafeBytes { try body(KeyView(bytes: $0, hash: hash)) }
    }
}

/// A key whose bytes are borrowed, as those of a request are.
struct KeyView {
    let bytes: UnsafeRawBufferPointer
    let hash: UInt64
}
