package import PeerCacheEngine

/// What is stored in the tier under a key (`Tier.md, "What is stored"`): a version byte, the stamp, and, unless it is a removal, when it ends, what it
/// is, the types of its cache, the state of the store, and its bytes. Numbers have their highest byte first.
package struct TierRecord: Sendable, Hashable {
    package enum Content: Sendable, Hashable {
        case removal
        /// - Parameters:
        ///   - end: milliseconds since 1970, by the cluster's time; nil: it does not end.
        ///   - types: see `CacheTypes.fingerprint`.
        ///   - state: of the store's data, by ``TierRecord/fingerprint(_:)``. It counts in no other.
        case value([UInt8], end: UInt64?, types: UInt32, state: UInt64)
        /// Under the cache's own key: nothing counts that has this stamp or a lower one.
        /// - Parameter state: the name of the store's data, as it was when this was written.
        case floor(state: String)
    }

    package var stamp: Stamp
    package var content: Content

    package init(_ stamp: Stamp, _ content: Content) { (self.stamp, self.content) = (stamp, content) }

    private static let version: UInt8 = 1
    private static let stampBytes = 13, headerBytes = 34
    /// Bytes that a record has beside its value.
    package static var overhead: Int { headerBytes }
    private static let isFloor: UInt8 = 1

    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        func head(_ count: Int, end: UInt64, flags: UInt8, types: UInt32, state: UInt64) {
            bytes.reserveCapacity(Self.headerBytes + count)
            start()
            Self.append(end, to: &bytes)
            bytes.append(flags)
            Self.append(types, to: &bytes)
            Self.append(state, to: &bytes)
        }
        func start() {
            bytes.append(Self.version)
            Self.append(stamp.clock, to: &bytes)
            Self.append(stamp.origin, to: &bytes)
        }
        switch content {
        case .removal: start()
        case .value(let value, let end, let types, let state):
            head(value.count, end: end ?? 0, flags: 0, types: types, state: state)
            bytes += value
        case .floor(let state):
            head(state.utf8.count, end: 0, flags: Self.isFloor, types: 0, state: 0)
            bytes += state.utf8
        }
        return bytes
    }

    /// Nil: another version of the library wrote it, or something else did.
    package init?(_ bytes: [UInt8]) {
        guard bytes.count >= Self.stampBytes, bytes[0] == Self.version else { return nil }
        stamp = Stamp(clock: Self.number(bytes[1..<9]), origin: UInt32(truncatingIfNeeded: Self.number(bytes[9..<13])))
        guard bytes.count > Self.stampBytes else {
            content = .removal
            return
        }
        guard bytes.count >= Self.headerBytes else { return nil }
        // No time has more bits, and sums of two must not overflow.
        let end = min(Self.number(bytes[13..<21]), 1 << 48), rest = bytes[Self.headerBytes...]
        switch bytes[21] {
        case 0:
            content = .value(
                Array(rest), end: end == 0 ? nil : end, types: UInt32(truncatingIfNeeded: Self.number(bytes[22..<26])),
                state: Self.number(bytes[26..<34]))
        case Self.isFloor: content = .floor(state: String(decoding: rest, as: UTF8.self))
        default: return nil
        }
    }

    /// Of the name of a state. Entries have it of the name that their cache's floor has.
    package static func fingerprint(_ state: String) -> UInt64 { publicHash(state) }

    private static func append(_ number: some FixedWidthInteger, to bytes: inout [UInt8]) {
        withUnsafeBytes(of: number.bigEndian) { bytes += $0 }
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
}

/// The floor of a cache, as the store has it: nothing counts that has its stamp or a lower one.
struct TierFloor: Sendable, Hashable {
    var stamp: Stamp
    /// Name of the store's data when it was written.
    var state: String

    init(stamp: Stamp, state: String) { (self.stamp, self.state) = (stamp, state) }

    /// - Parameters:
    ///   - value: what is stored under the cache's own key.
    ///   - state: name of the store's data now. Nil: there is no floor, or it is one of other data.
    init?(_ value: [UInt8]?, in state: String) {
        guard let record = value.flatMap(TierRecord.init), case .floor(let former) = record.content else { return nil }
        // Peers of the last release name a Redis server by its `run_id` alone.
        guard former == state || state.hasPrefix(former + RedisTierStore.replication) else { return nil }
        self.init(stamp: record.stamp, state: former)
    }
}
