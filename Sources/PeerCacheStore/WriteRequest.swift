internal import PeerCacheCore

/// The parameters of a write, as `ByteStore` passes them to a shard. The pointers are only valid during the call.
struct WriteRequest {
    enum Content {
        case value(UnsafeRawBufferPointer, ttl: Duration?, WriteKind)
        /// A removal that expires at `keepUntil`. Its bytes are either empty or a ``SourceVersion``.
        case tombstone(UnsafeRawBufferPointer, keepUntil: Tick)
        /// The loader found no value.
        case absence(ttl: Duration)
    }

    var id: KeyID
    var key: UnsafeRawBufferPointer
    var content: Content
    /// The tags of the value or the absence, encoded as in ``ValueTags/bytes``.
    var tags = UnsafeRawBufferPointer(start: nil, count: 0)
    var now: Tick
    /// How long the value is kept after its TTL so that it can be served stale.
    var staleWindow = TickSpan.zero

    static let keyBytesMax = 1024

    var value: UnsafeRawBufferPointer {
        switch content {
        case .value(let bytes, _, _), .tombstone(let bytes, _):
            bytes
        case .absence:
            UnsafeRawBufferPointer(start: nil, count: 0)
        }
    }

    var contentBytes: Int { value.count &+ tags.count }

    /// The entry's length field. It holds the length of the content and a four-bit code for the number of tags.
    var length: UInt32 {
        let tagCode = ValueTags.code(forLength: tags.count / ValueTags.tagBytes)
        let length = UInt32(truncatingIfNeeded: contentBytes) | (tagCode &<< EntryRef.tagCodeShift)
        guard case .absence = content else { return length }
        return length | EntryRef.absence
    }

    var isTombstone: Bool {
        guard case .tombstone = content else { return false }
        return true
    }

    /// Whether a caller wrote or removed the value, or a transfer brought it. This is `false` for the result of a load.
    var isExplicit: Bool {
        switch content {
        case .value(_, _, .fill), .absence:
            false
        case .value, .tombstone:
            true
        }
    }

    /// This is `nil` unless the write stores a value.
    var kind: WriteKind? {
        guard case .value(_, _, let kind) = content else { return nil }
        return kind
    }

    /// See ``EntryInfo/isLoaded``.
    var isLoaded: Bool { kind == .fill || kind == .transferredFill }

    /// The upper half of the key's hash, which is the only part that the store keeps.
    var hash: UInt32 { id.storedHash }

    var layout: ChunkLayout { ChunkLayout(keyBytes: key.count, contentBytes: contentBytes) }

    enum Expiry {
        case expired
        case never
        case until(Tick)

        /// Converts a result of ``Lifetime/expiry(of:ttl:staleWindow:now:)``, in which `nil` means that the entry has expired.
        init(_ tick: Tick?) {
            if let tick {
                self = .until(tick)
            } else {
                self = .expired
            }
        }

        var isExpired: Bool {
            guard case .expired = self else { return false }
            return true
        }

        var tick: Tick? {
            guard case .until(let tick) = self else { return nil }
            return tick
        }
    }

    /// Returns when the entry expires if it is written with this stamp.
    func expiry(_ stamp: Stamp) -> Expiry {
        switch content {
        case .value(_, nil, _):
            .never
        case .value(_, let ttl?, _):
            Expiry(Lifetime.expiry(of: stamp, ttl: ttl, staleWindow: staleWindow, now: now))
        case .absence(let ttl):
            Expiry(Lifetime.expiry(of: stamp, ttl: ttl, now: now))
        case .tombstone(_, let keepUntil):
            now.isAtOrAfter(keepUntil) ? .expired : .until(keepUntil)
        }
    }

    /// Whether the entry would expire immediately, whatever its stamp. No memory needs to be allocated for such a write.
    var isExpiredForAnyStamp: Bool {
        switch content {
        case .value(_, nil, _):
            false
        case .value(_, let ttl?, _):
            ttl <= .zero && staleWindow == .zero
        case .absence(let ttl):
            ttl <= .zero
        case .tombstone(_, let keepUntil):
            now.isAtOrAfter(keepUntil)
        }
    }
}
