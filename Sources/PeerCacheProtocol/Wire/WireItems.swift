package import PeerCacheCore
package import PeerCacheStore

/// The result for one key in a `getMany` response. If the response has no item for a key, the caller requests that key separately.
package struct WireItem: Hashable, Sendable {
    /// The metadata that a near-cache entry needs.
    package struct NearCacheMetadata: Hashable, Sendable {
        package var stamp: Stamp
        package var ttlMilliseconds: UInt64?
        /// The value's tags.
        package var tags: ValueTags

        package init(stamp: Stamp, ttlMilliseconds: UInt64?, tags: ValueTags = .empty) {
            self.stamp = stamp
            self.ttlMilliseconds = ttlMilliseconds
            self.tags = tags
        }
    }

    /// The key's position in the request.
    package let index: Int
    /// The value's range within the response's payload, or `nil` if the key has no value.
    package let value: Range<Int>?
    package let metadata: NearCacheMetadata?
    /// Whether the owner has neither a value nor a loader. The caller may be able to load the key itself.
    package var isUnloaded = false
}

/// The payload of a `getMany` response. Its items can be in any order, and all numbers are little-endian. Each item consists of:
/// - the key's index (2 bytes), a ``Kind`` (2 bytes) and the value's length (4 bytes);
/// - if the value may enter the near cache, its time to live (8 bytes), and its stamp's clock (8 bytes) and origin (4 bytes);
/// - if such a value has tags, their length (2 bytes) and the tags;
/// - the value.
package struct WireItems: Sequence, IteratorProtocol {
    private enum Kind: UInt16 {
        case absent = 0
        case value = 1
        case valueWithMetadata = 2
        case unloaded = 3
        case valueWithTags = 4
    }

    private let bytes: UnsafeRawBufferPointer
    private var position = 0

    /// - Parameter bytes: The payload. Iteration stops at the first malformed item, and the remaining keys are requested individually.
    package init(_ bytes: UnsafeRawBufferPointer) {
        self.bytes = bytes
    }

    package mutating func next() -> WireItem? {
        guard let head: UInt64 = number(), let kind = Kind(rawValue: UInt16(truncatingIfNeeded: head >> 16)) else { return nil }
        let index = Int(head & 0xFFFF)
        let count = Int(head >> 32)
        if kind == .absent || kind == .unloaded {
            return WireItem(index: index, value: nil, metadata: nil, isUnloaded: kind == .unloaded)
        }
        var metadata: WireItem.NearCacheMetadata?
        if kind == .valueWithMetadata || kind == .valueWithTags {
            guard let ttl: UInt64 = number(), let clock: UInt64 = number(), let origin: UInt32 = number() else { return nil }
            metadata = .init(stamp: Stamp(clock: clock, origin: origin), ttlMilliseconds: WireDecoder.ttl(ttl))
        }
        if kind == .valueWithTags {
            guard let length: UInt16 = number(), Int(length) <= bytes.count - position,
                let tags = ValueTags(UnsafeRawBufferPointer(rebasing: bytes[position..<position + Int(length)]))
            else { return nil }
            position += Int(length)
            metadata?.tags = tags
        }
        guard count <= bytes.count - position else { return nil }
        defer { position += count }
        return WireItem(index: index, value: position..<position + count, metadata: metadata)
    }

    private mutating func number<Number: FixedWidthInteger>() -> Number? {
        let size = MemoryLayout<Number>.size
        guard bytes.count - position >= size else { return nil }
        defer { position += size }
        return Number(littleEndian: bytes.loadUnaligned(fromByteOffset: position, as: Number.self))
    }

    // MARK: Writing

    package static func append(absent index: Int, to bytes: inout [UInt8]) {
        bytes.append(littleEndian: head(index, .absent, 0))
    }

    /// Appends the item for a miss in a cache that has no loader.
    package static func append(unloaded index: Int, to bytes: inout [UInt8]) {
        bytes.append(littleEndian: head(index, .unloaded, 0))
    }

    package static func append(
        _ index: Int,
        _ value: UnsafeRawBufferPointer,
        _ metadata: WireItem.NearCacheMetadata?,
        to bytes: inout [UInt8]
    ) {
        bytes.append(
            littleEndian: head(index, metadata.map { $0.tags.isEmpty ? .valueWithMetadata : .valueWithTags } ?? .value, value.count)
        )
        if let metadata {
            bytes.append(littleEndian: WireEncoder.encoded(metadata.ttlMilliseconds))
            bytes.append(littleEndian: metadata.stamp.clock)
            bytes.append(littleEndian: metadata.stamp.origin)
            if !metadata.tags.isEmpty {
                bytes.append(littleEndian: UInt16(truncatingIfNeeded: metadata.tags.bytes.count))
                bytes += metadata.tags.bytes
            }
        }
        bytes.append(contentsOf: value)
    }

    private static func head(_ index: Int, _ kind: Kind, _ count: Int) -> UInt64 {
        UInt64(UInt16(truncatingIfNeeded: index)) | UInt64(kind.rawValue) << 16 | UInt64(UInt32(truncatingIfNeeded: count)) << 32
    }
}
