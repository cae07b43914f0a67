package import PeerCacheEngine

/// The format of a record in the tier (`tier-format.md`). A tombstone consists of a version byte and the stamp. Other records
/// also contain the expiry, the kind, the type fingerprint, the dataset hash and the payload, in that order. Integers are big-endian.
package struct TierRecord: Sendable, Hashable {
    package enum Content: Sendable, Hashable {
        case removal
        /// - Parameters:
        ///   - expiresAt: The expiry in milliseconds since 1970 by the cluster's clock, or `nil` if the value does not expire.
        ///   - typeFingerprint: The cache's `CacheTypes.fingerprint`.
        ///   - datasetHash: The ``TierRecord/fingerprint(_:)`` of the dataset ID. The value is invalid in any other dataset.
        case value([UInt8], expiresAt: UInt64?, typeFingerprint: UInt32, datasetHash: UInt64)
        /// A cache's watermark. An entry is invalid if its stamp is at or below this record's stamp.
        /// - Parameter datasetID: The dataset ID at the time of writing.
        case watermark(datasetID: String)
    }

    package var stamp: Stamp
    package var content: Content

    package init(_ stamp: Stamp, _ content: Content) {
        self.stamp = stamp
        self.content = content
    }

    private static let version: UInt8 = 1
    private static let stampBytes = 13
    private static let headerBytes = 34
    /// The number of bytes that a record adds to its value.
    package static var overhead: Int { headerBytes }
    private static let watermarkFlag: UInt8 = 1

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
        case .removal:
            start()
        case .value(let value, let end, let types, let state):
            head(value.count, end: end ?? 0, flags: 0, types: types, state: state)
            bytes += value
        case .watermark(let state):
            head(state.utf8.count, end: 0, flags: Self.watermarkFlag, types: 0, state: 0)
            bytes += state.utf8
        }
        return bytes
    }

    /// Decodes a record. Returns `nil` if the bytes were written by an incompatible version of the library or by another program.
    package init?(_ bytes: [UInt8]) {
        guard bytes.count >= Self.stampBytes, bytes[0] == Self.version else { return nil }
        stamp = Stamp(clock: Self.number(bytes[1..<9]), origin: UInt32(truncatingIfNeeded: Self.number(bytes[9..<13])))
        guard bytes.count > Self.stampBytes else {
            content = .removal
            return
        }
        guard bytes.count >= Self.headerBytes else { return nil }
        // Clamp the expiry to 48 bits, so that adding two times cannot overflow. Any valid time fits into 48 bits.
        let end = min(Self.number(bytes[13..<21]), 1 << 48)
        let rest = bytes[Self.headerBytes...]
        switch bytes[21] {
        case 0:
            content = .value(
                Array(rest),
                expiresAt: end == 0 ? nil : end,
                typeFingerprint: UInt32(truncatingIfNeeded: Self.number(bytes[22..<26])),
                datasetHash: Self.number(bytes[26..<34])
            )
        case Self.watermarkFlag:
            content = .watermark(datasetID: String(decoding: rest, as: UTF8.self))
        default:
            return nil
        }
    }

    /// Hashes a dataset ID. An entry is valid only if its dataset hash matches the dataset ID in its cache's watermark.
    package static func fingerprint(_ datasetID: String) -> UInt64 {
        publicHash(datasetID)
    }

    private static func append(_ number: some FixedWidthInteger, to bytes: inout [UInt8]) {
        withUnsafeBytes(of: number.bigEndian) { bytes += $0 }
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reduce(0) { $0 << 8 | UInt64($1) }
    }
}

/// A cache's watermark in the backing store. An entry is invalid if its stamp is at or below the watermark's stamp.
struct TierWatermark: Sendable, Hashable {
    var stamp: Stamp
    var datasetID: String

    init(stamp: Stamp, datasetID: String) {
        self.stamp = stamp
        self.datasetID = datasetID
    }

    /// Decodes the value of a cache's watermark key. Returns `nil` if the watermark is missing or belongs to another dataset.
    init?(_ value: [UInt8]?, in currentID: String) {
        guard let record = value.flatMap(TierRecord.init), case .watermark(let storedID) = record.content else { return nil }
        // Watermarks from early releases identify a Redis dataset by its `run_id` alone.
        guard storedID == currentID || currentID.hasPrefix(storedID + RedisTierStore.replicationIDSeparator) else { return nil }
        self.init(stamp: record.stamp, datasetID: storedID)
    }
}
