package import PeerCacheCore

/// The response to a report request. It describes the responding peer's group, and that peer's copies of the requested slots.
package struct SlotReport: Hashable, Sendable {
    /// The ``SlotCopy/origin`` of the peer's group, or zero if the peer is not authoritative.
    package var origin: ClockReading
    /// The slots that the peer served until they moved to the requester. They have their own field on the wire, outside ``bytes``.
    package var handedOff = SlotSet()
    /// The peer's readers that have not acknowledged that it has stopped serving slots. They also have their own field.
    package var laggingReaders: [LaggingReader] = []
    /// The distinct `SlotCopy` values. There are only a few, because slots move in large sets.
    private var copies: [SlotCopy] = []
    /// Maps each slot to an element of `copies`, counting from 1. Zero means that there is no copy. The array is empty if `copies` is.
    private var positions: [UInt16] = []

    /// Searching this many copies is faster than hashing one. A long-lived cluster can have more.
    private static let linearSearchMax = 16

    package init(origin: ClockReading, slots: SlotSet, copy: (Slot) -> SlotCopy?) {
        self.origin = origin
        var indices: [SlotCopy: Int] = [:]  // Used only for lookups.
        for slot in slots.slots {
            guard let copy = copy(slot) else { continue }
            if positions.isEmpty {
                positions = [UInt16](repeating: 0, count: Slot.count)
            }
            let known = copies.count <= Self.linearSearchMax ? copies.firstIndex(of: copy) : indices[copy]
            if let known {
                positions[slot.index] = UInt16(known + 1)
            } else {
                indices[copy] = copies.count
                copies.append(copy)
                positions[slot.index] = UInt16(copies.count)
            }
        }
    }

    package subscript(_ slot: Slot) -> SlotCopy? {
        guard !positions.isEmpty else { return nil }
        let position = Int(positions[slot.index])
        return position == 0 ? nil : copies[position - 1]
    }

    /// Returns the origin of another group that the peer belongs to, or from which it still has a copy.
    func earliestOrigin(otherThan ownOrigin: ClockReading) -> ClockReading? {
        let origins = [origin] + copies.map(\.origin)
        return origins.filter { $0 != .zero && $0 != ownOrigin }.min()
    }

    /// The latest clock reading in the report. The driver rejects the report if this reading is too far in the future.
    package var latestClock: ClockReading {
        copies.reduce(origin) { latest, copy in max(latest, copy.origin, copy.term) }
    }
}

// MARK: Encoding

extension SlotReport {
    /// The byte offsets in the header, which starts the report.
    private enum HeaderLayout {
        static let origin = 0
        static let copyCount = 8
        static let size = 10
    }

    /// The byte offsets in each of the copies that follow the header.
    private enum CopyLayout {
        static let origin = 0
        static let term = 8
        static let previousTerm = 16
        static let rank = 24
        static let flags = 25
        static let size = 26
    }

    /// The byte offsets in each of the records that end the report. A record maps one slot to the position of its copy.
    private enum SlotLayout {
        static let slot = 0
        static let position = 2
        static let size = 4
    }

    private struct Flags: OptionSet {
        let rawValue: UInt8

        static let complete = Flags(rawValue: 1 << 0)
        static let stale = Flags(rawValue: 1 << 1)
        static let lastOwner = Flags(rawValue: 1 << 2)
        static let empty = Flags(rawValue: 1 << 3)
        static let serving = Flags(rawValue: 1 << 4)
        static let laggingReplica = Flags(rawValue: 1 << 5)
        static let dormant = Flags(rawValue: 1 << 6)
        static let catchingUp = Flags(rawValue: 1 << 7)

        mutating func insert(_ flag: Flags, if condition: Bool) {
            if condition {
                insert(flag)
            }
        }
    }

    /// The encoded report. The format is described at `SlotReportResponse.report` in `peer.proto`.
    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        bytes.append(littleEndian: origin.rawValue)
        bytes.append(littleEndian: UInt16(copies.count))
        for copy in copies {
            Self.encode(copy, into: &bytes)
        }

        var records: [UInt16] = []
        var slot = 0
        while slot < positions.count {
            if positions[slot] != 0 {
                records.append(UInt16(slot).littleEndian)
                records.append(positions[slot].littleEndian)
            }
            slot += 1
        }
        records.withUnsafeBytes { bytes.append(contentsOf: $0) }
        return bytes
    }

    private static func encode(_ copy: SlotCopy, into bytes: inout [UInt8]) {
        var flags: Flags = []
        flags.insert(.complete, if: copy.isComplete)
        flags.insert(.stale, if: copy.isStale)
        flags.insert(.lastOwner, if: copy.isLastOwner)
        flags.insert(.empty, if: copy.isEmpty)
        flags.insert(.serving, if: copy.isServing)
        flags.insert(.laggingReplica, if: copy.hasLaggingReplica)
        flags.insert(.dormant, if: copy.isDormant)
        flags.insert(.catchingUp, if: copy.isCatchingUp)
        // All eight flags are taken. A stale copy has no use for its previous term, so that field carries a ninth.
        let previousTerm = copy.staleness == .missedSingleWrites ? copy.term : copy.previousTerm

        bytes.append(littleEndian: copy.origin.rawValue)
        bytes.append(littleEndian: copy.term.rawValue)
        bytes.append(littleEndian: previousTerm.rawValue)
        bytes.append(copy.rank)
        bytes.append(flags.rawValue)
    }

    /// Decodes the ``bytes`` of another peer's report.
    package init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        guard bytes.count >= HeaderLayout.size else { throw .undecodable }
        origin = ClockReading(rawValue: Self.read(UInt64.self, from: bytes, at: HeaderLayout.origin))
        let copyCount = Int(Self.read(UInt16.self, from: bytes, at: HeaderLayout.copyCount))

        let copiesEnd = HeaderLayout.size + copyCount * CopyLayout.size
        let slotBytes = bytes.count - copiesEnd
        guard slotBytes >= 0, slotBytes.isMultiple(of: SlotLayout.size) else { throw .undecodable }
        for offset in stride(from: HeaderLayout.size, to: copiesEnd, by: CopyLayout.size) {
            copies.append(Self.decodeCopy(from: bytes, at: offset))
        }

        if slotBytes > 0 {
            positions = [UInt16](repeating: 0, count: Slot.count)
        }
        for offset in stride(from: copiesEnd, to: bytes.count, by: SlotLayout.size) {
            let slot = Int(Self.read(UInt16.self, from: bytes, at: offset + SlotLayout.slot))
            let position = Self.read(UInt16.self, from: bytes, at: offset + SlotLayout.position)
            guard slot < Slot.count, position <= copyCount else { throw .undecodable }
            positions[slot] = position
        }
    }

    private static func decodeCopy(from bytes: UnsafeRawBufferPointer, at offset: Int) -> SlotCopy {
        var copy = SlotCopy()
        copy.origin = ClockReading(rawValue: read(UInt64.self, from: bytes, at: offset + CopyLayout.origin))
        copy.term = ClockReading(rawValue: read(UInt64.self, from: bytes, at: offset + CopyLayout.term))
        copy.previousTerm = ClockReading(rawValue: read(UInt64.self, from: bytes, at: offset + CopyLayout.previousTerm))
        copy.rank = bytes[offset + CopyLayout.rank]

        let flags = Flags(rawValue: bytes[offset + CopyLayout.flags])
        copy.isComplete = flags.contains(.complete)
        copy.isLastOwner = flags.contains(.lastOwner)
        copy.isEmpty = flags.contains(.empty)
        copy.isServing = flags.contains(.serving)
        copy.hasLaggingReplica = flags.contains(.laggingReplica)
        copy.isDormant = flags.contains(.dormant)
        copy.isCatchingUp = flags.contains(.catchingUp)
        if flags.contains(.stale) {
            let wasReplicaThroughout = copy.isComplete && copy.previousTerm == copy.term
            copy.staleness = wasReplicaThroughout ? .missedSingleWrites : .possiblyReplaced
        }
        return copy
    }

    private static func read<Value: FixedWidthInteger & BitwiseCopyable>(
        _ type: Value.Type,
        from bytes: UnsafeRawBufferPointer,
        at offset: Int
    ) -> Value {
        Value(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: type))
    }
}
