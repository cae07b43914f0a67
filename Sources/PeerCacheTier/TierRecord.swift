package import PeerCacheEngine

/// The format of a record in the tier (`tier-format.md`). A tombstone consists of a version byte and the stamp. Other records
/// also contain the expiry, the kind, the type fingerprint, the dataset hash and the payload, in that order. Integers are big-endian.
package struct TierRecord: Sendable, Hashable {
    package enum Content: Sendable, Hashable {
        case removal
        /// - Parameters:
        ///   - expiresAt: The expiry by the cluster's clock, or `nil` if the value does not expire.
        ///   - typeFingerprint: The cache's `CacheDescriptor.recordFingerprint`.
        ///   - datasetHash: See ``TierRecord/datasetHash(_:for:)``. The value is invalid in any other dataset or version.
        case value([UInt8], expiresAt: WallTime?, typeFingerprint: UInt32, datasetHash: UInt64)
        /// A cache's watermark. An entry is invalid if its stamp is at or below this record's stamp.
        /// - Parameters:
        ///   - datasetID: The dataset ID at the time when the watermark was created.
        ///   - replicaActivity: See ``TierDataset/replicaActivity``. It takes the place of the dataset hash, which peers of 0.7.0 ignore.
        case watermark(datasetID: String, replicaActivity: UInt64 = 0)
    }

    package var stamp: Stamp
    package var content: Content

    package init(_ stamp: Stamp, _ content: Content) {
        self.stamp = stamp
        self.content = content
    }

    /// The positions of the fields that follow the version byte.
    private enum Layout {
        static let clock = 1..<9
        static let origin = 9..<13
        static let expiry = 13..<21
        static let kind = 21
        static let typeFingerprint = 22..<26
        static let datasetHash = 26..<34

        static let tombstoneBytes = origin.upperBound
        static let headerBytes = datasetHash.upperBound
    }

    private enum Kind: UInt8 {
        case value = 0
        case watermark = 1
    }

    private static let version: UInt8 = 1
    /// The stored expiry of a value that does not expire.
    private static let noExpiry: UInt64 = 0
    /// A decoded expiry is clamped to this value, so that adding two times cannot overflow. Any valid time fits into 48 bits.
    private static let expiryMax: UInt64 = 1 << 48

    /// The number of bytes that a record adds to its value.
    package static var overhead: Int { Layout.headerBytes }

    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        switch content {
        case .removal:
            appendVersionAndStamp(to: &bytes)
        case .value(let value, let expiresAt, let typeFingerprint, let datasetHash):
            bytes.reserveCapacity(Layout.headerBytes + value.count)
            appendHeader(.value, expiresAt: expiresAt, typeFingerprint: typeFingerprint, datasetHash: datasetHash, to: &bytes)
            bytes += value
        case .watermark(let datasetID, let replicaActivity):
            bytes.reserveCapacity(Layout.headerBytes + datasetID.utf8.count)
            appendHeader(.watermark, expiresAt: nil, typeFingerprint: 0, datasetHash: replicaActivity, to: &bytes)
            bytes += datasetID.utf8
        }
        return bytes
    }

    private func appendVersionAndStamp(to bytes: inout [UInt8]) {
        bytes.append(Self.version)
        Self.append(stamp.clock.rawValue, to: &bytes)
        Self.append(stamp.origin, to: &bytes)
    }

    private func appendHeader(_ kind: Kind, expiresAt: WallTime?, typeFingerprint: UInt32, datasetHash: UInt64, to bytes: inout [UInt8]) {
        appendVersionAndStamp(to: &bytes)
        Self.append(expiresAt?.milliseconds ?? Self.noExpiry, to: &bytes)
        bytes.append(kind.rawValue)
        Self.append(typeFingerprint, to: &bytes)
        Self.append(datasetHash, to: &bytes)
    }

    /// Decodes a record. Returns `nil` if the bytes were written by an incompatible version of the library or by another program.
    package init?(_ bytes: [UInt8]) {
        guard bytes.count >= Layout.tombstoneBytes, bytes[0] == Self.version else { return nil }
        let clock = ClockReading(rawValue: Self.number(bytes[Layout.clock]))
        let origin = UInt32(truncatingIfNeeded: Self.number(bytes[Layout.origin]))
        stamp = Stamp(clock: clock, origin: origin)
        if bytes.count == Layout.tombstoneBytes {
            content = .removal
            return
        }

        guard bytes.count >= Layout.headerBytes, let kind = Kind(rawValue: bytes[Layout.kind]) else { return nil }
        let payload = bytes[Layout.headerBytes...]
        switch kind {
        case .value:
            let expiry = min(Self.number(bytes[Layout.expiry]), Self.expiryMax)
            content = .value(
                Array(payload),
                expiresAt: expiry == Self.noExpiry ? nil : WallTime(milliseconds: expiry),
                typeFingerprint: UInt32(truncatingIfNeeded: Self.number(bytes[Layout.typeFingerprint])),
                datasetHash: Self.number(bytes[Layout.datasetHash])
            )
        case .watermark:
            content = .watermark(
                datasetID: String(decoding: payload, as: UTF8.self),
                replicaActivity: Self.number(bytes[Layout.datasetHash])
            )
        }
    }

    /// Hashes a dataset ID. An entry is valid only if its dataset hash matches the dataset ID in its cache's watermark.
    package static func fingerprint(_ datasetID: String) -> UInt64 {
        publicHash(datasetID)
    }

    /// Returns the dataset hash of a cache's entries. Each version has its own, so that no other reader of their shared key accepts them.
    static func datasetHash(_ datasetID: String, for cache: CacheDescriptor) -> UInt64 {
        let hash = fingerprint(datasetID)
        return cache.isVersion ? publicHash(cache.name, seed: hash) : hash
    }

    private static func append(_ number: some FixedWidthInteger, to bytes: inout [UInt8]) {
        withUnsafeBytes(of: number.bigEndian) { bytes += $0 }
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reduce(0) { number, byte in (number << 8) | UInt64(byte) }
    }
}
