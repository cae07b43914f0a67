package import PeerCacheCore
package import PeerCacheStore

/// Overloads that take keys and values as arrays. Tests cannot use `Array.timeSpan` to call the store, because it needs macOS 26.
extension ByteStore {
    package func copy(
        _ id: KeyID,
        _ key: [UInt8],
        into destination: UnsafeMutableRawBufferPointer,
        now: Tick,
        withTags: Bool = false
    )
        -> ReadResult
    {
        key.withUnsafeBytes { copy(id, $0.bytes, into: destination, now: now, withTags: withTags) }
    }

    @discardableResult
    package func visit(
        _ id: KeyID,
        _ key: [UInt8],
        now: Tick,
        upTo limit: Int = .max,
        withTags: Bool = false,
        _ body: (EntryInfo, RawSpan) -> Void
    )
        -> Bool
    {
        key.withUnsafeBytes { visit(id, $0.bytes, now: now, upTo: limit, withTags: withTags, body) }
    }

    package func set(
        _ id: KeyID,
        _ key: [UInt8],
        value: [UInt8],
        ttl: Duration?,
        now: Tick,
        makeStamp: (Stamp) -> Stamp?
    ) -> (
        WriteResult, Stamp
    ) {
        key.withUnsafeBytes { key in
            value.withUnsafeBytes { set(id, key.bytes, value: $0.bytes, ttl: ttl, now: now, makeStamp: makeStamp) }
        }
    }

    package func remove(
        _ id: KeyID,
        _ key: [UInt8],
        version: UInt64? = nil,
        keep: Tick,
        now: Tick,
        makeStamp: (Stamp) -> Stamp?
    ) -> (
        WriteResult, Stamp
    ) {
        key.withUnsafeBytes { remove(id, $0.bytes, version: version, keepUntil: keep, now: now, makeStamp: makeStamp) }
    }

    package func apply(
        _ id: KeyID,
        _ key: [UInt8],
        value: [UInt8],
        tags: UnsafeRawBufferPointer = .init(start: nil, count: 0),
        stamp: Stamp,
        ttl: Duration?,
        kind: WriteKind,
        now: Tick
    ) -> WriteResult {
        key.withUnsafeBytes { key in
            value.withUnsafeBytes { apply(id, key.bytes, value: $0.bytes, tags: tags, stamp: stamp, ttl: ttl, kind: kind, now: now) }
        }
    }

    package func applyTombstone(_ id: KeyID, _ key: [UInt8], version: UInt64? = nil, stamp: Stamp, keep: Tick, now: Tick) -> WriteResult {
        key.withUnsafeBytes { applyTombstone(id, $0.bytes, version: version, stamp: stamp, keepUntil: keep, now: now) }
    }

    package func applyAbsence(_ id: KeyID, _ key: [UInt8], stamp: Stamp, ttl: Duration, now: Tick) -> WriteResult {
        key.withUnsafeBytes { applyAbsence(id, $0.bytes, stamp: stamp, ttl: ttl, now: now) }
    }

    package func drop(_ id: KeyID, _ key: [UInt8]) -> Bool {
        key.withUnsafeBytes { drop(id, $0.bytes) }
    }

    package func storedInfo(_ id: KeyID, _ key: [UInt8]) -> EntryInfo? {
        key.withUnsafeBytes { entryInfo(id, $0.bytes) }
    }

    package func storedInfoWithVersion(_ id: KeyID, _ key: [UInt8]) -> EntryInfo? {
        key.withUnsafeBytes { entryInfoWithVersion(id, $0.bytes) }
    }

    package func knownStamp(_ id: KeyID, _ key: [UInt8]) -> Stamp {
        key.withUnsafeBytes { latestKnownStamp(id, $0.bytes) }
    }

    package func past(_ id: KeyID, _ key: [UInt8], now: Tick) -> RemovalRecord? {
        key.withUnsafeBytes { lastRemoval(id, $0.bytes, now: now) }
    }

    package func tags(_ id: KeyID, _ key: [UInt8]) -> ValueTags {
        key.withUnsafeBytes { tags(id, $0.bytes) }
    }
}
