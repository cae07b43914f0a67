package import PeerCacheCore

/// The response to a report request. It describes the responding peer's group, and that peer's copies of the requested slots.
package struct SlotReport: Hashable, Sendable {
    /// The ``SlotCopy/origin`` of the peer's group, or zero if the peer is not authoritative.
    package var origin: UInt64
    /// The distinct `SlotCopy` values. There are only a few, because slots move in large sets.
    private var copies: [SlotCopy] = []
    /// Maps each slot to an element of `copies`, counting from 1. Zero means that there is no copy. The array is empty if `copies` is.
    private var positions: [UInt16] = []

    package init(origin: UInt64, slots: SlotSet, copy: (Slot) -> SlotCopy?) {
        self.origin = origin
        var known: [SlotCopy: UInt16] = [:]  // Used only for lookups.
        for slot in slots.slots {
            guard let copy = copy(slot) else { continue }
            if positions.isEmpty {
                positions = [UInt16](repeating: 0, count: Slot.count)
            }
            if let position = known[copy] {
                positions[slot.index] = position
            } else {
                copies.append(copy)
                known[copy] = UInt16(copies.count)
                positions[slot.index] = UInt16(copies.count)
            }
        }
    }

    package subscript(_ slot: Slot) -> SlotCopy? {
        positions.isEmpty || positions[slot.index] == 0 ? nil : copies[Int(positions[slot.index]) - 1]
    }

    /// The latest clock reading in the report. The driver rejects the report if this reading is too far in the future.
    package var latestClock: UInt64 { copies.reduce(origin) { max($0, $1.origin, $1.term) } }
}

// MARK: Encoding

extension SlotReport {
    private static let headerBytes = 10
    private static let copyBytes = 26
    private static let positionBytes = 4

    /// The encoded report. The format is described at `ClaimAnswer.report` in `peer.proto`.
    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        bytes.append(littleEndian: origin)
        bytes.append(littleEndian: UInt16(copies.count))
        for copy in copies {
            // All eight flags are taken. A stale copy has no use for its previous term, so that field carries a ninth.
            let previousTerm = copy.wasReplicaThroughout ? copy.term : copy.previousTerm
            for clock in [copy.origin, copy.term, previousTerm] {
                bytes.append(littleEndian: clock)
            }
            let flags = [
                copy.isComplete, copy.isStale, copy.isLastOwner, copy.isEmpty, copy.isServing, copy.hasLaggingReplica, copy.isDormant,
                copy.isCatchingUp,
            ]
            bytes += [copy.rank, flags.reversed().reduce(0) { $0 << 1 | ($1 ? 1 : 0) }]
        }
        var slot = 0
        while slot < positions.count {
            if positions[slot] != 0 {
                bytes.append(littleEndian: UInt32(slot) | UInt32(positions[slot]) << 16)
            }
            slot += 1
        }
        return bytes
    }

    package init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        func read<Value: FixedWidthInteger & BitwiseCopyable>(_ offset: Int) -> Value {
            Value(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: Value.self))
        }
        guard bytes.count >= Self.headerBytes else { throw .undecodable }
        origin = read(0)
        let count = Int(read(8) as UInt16)
        let end = Self.headerBytes + count * Self.copyBytes
        guard end <= bytes.count, (bytes.count - end).isMultiple(of: Self.positionBytes) else { throw .undecodable }
        for offset in stride(from: Self.headerBytes, to: end, by: Self.copyBytes) {
            let flags = bytes[offset + 25]
            var copy = SlotCopy(origin: read(offset), term: read(offset + 8), rank: bytes[offset + 24])
            copy.previousTerm = read(offset + 16)
            copy.isComplete = flags & 1 != 0
            copy.isStale = flags & 2 != 0
            copy.isLastOwner = flags & 4 != 0
            copy.isEmpty = flags & 8 != 0
            copy.isServing = flags & 16 != 0
            copy.hasLaggingReplica = flags & 32 != 0
            copy.isDormant = flags & 64 != 0
            copy.isCatchingUp = flags & 128 != 0
            copy.wasReplicaThroughout = copy.isStale && copy.isComplete && copy.previousTerm == copy.term
            copies.append(copy)
        }
        if end < bytes.count {
            positions = [UInt16](repeating: 0, count: Slot.count)
        }
        for offset in stride(from: end, to: bytes.count, by: Self.positionBytes) {
            let pair: UInt32 = read(offset)
            let slot = Int(pair & 0xFFFF)
            let position = UInt16(pair >> 16)
            guard slot < Slot.count, position <= count else { throw .undecodable }
            positions[slot] = position
        }
    }
}
