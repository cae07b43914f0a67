import PeerCache

/// A tier store that starts with data in format version 1, which commit 052a8582 introduced and version 0.3.0 also wrote.
///
/// The watermark and the records of the cache "c" are copied from `TierTests.recordsAreCompatibleWithTheLastRelease`. The sessions were
/// not captured from a running program. They combine a header from that test with the keys and the JSON that the source code of
/// `PeerCachePersistDriver` specifies: plain IDs at 052a8582, and hashed IDs at 0.3.0. Never regenerate this data with current code.
actor ReleasedTierData: TierStore {
    private static let datasetID = "7634bbee6b5486b1fafd98147b669e2f1c462b6a"
    private static let watermarkHeader = "0101a2a0558dab0000f7857b98000000000000000001000000000000000000000000"
    private static let valueHeader = "0101a2a055915c0000f7857b98000000000000000000000000005aaa47419ed3b18a"
    /// The header of a value that expires on 1 January 2100.
    private static let expiringValueHeader = "0101a2a055915c0000f7857b98000003bb2cc3d80000000000005aaa47419ed3b18a"
    private static let tombstone = "0101a2a05591a20000f7857b97"
    /// The byte 0xFF, followed by the SHA-256 hash of "hashed-id".
    private static let hashedID = "ff23136b048c9e0d51ed804e37a19837764c23171e4b533cb02b937a4cfee6fe41"

    private static var initialRecords: [[UInt8]: [UInt8]] {
        let hashedKey = key("persist:") + bytes(hex: hashedID)
        return [
            key("c"): record(watermarkHeader, datasetID),
            key("c:one"): record(valueHeader, "first"),
            key("c:gone"): bytes(hex: tombstone),
            key("persist"): record(watermarkHeader, datasetID),
            key("persist:plain-id"): record(valueHeader, #"{"name":"Ada"}"#),
            key("persist:expiring-id"): record(expiringValueHeader, #"{"name":"Grace"}"#),
            key("persist:removed-id"): bytes(hex: tombstone),
            hashedKey: record(valueHeader, #"{"name":"Edsger"}"#),
        ]
    }

    private var records = ReleasedTierData.initialRecords

    func connect() -> String {
        Self.datasetID
    }

    func read(_ keys: [[UInt8]]) -> [[UInt8]?] {
        keys.map { records[$0] }
    }

    func write(_ entries: [TierEntry]) -> [Bool] {
        entries.map { entry in
            if let old = records[entry.key], TierEntry.version(of: old) > entry.version {
                return false
            }
            records[entry.key] = entry.value
            return true
        }
    }

    private static func key(_ name: String) -> [UInt8] {
        Array("peercache:1:released:\(name)".utf8)
    }

    private static func record(_ header: String, _ payload: String) -> [UInt8] {
        bytes(hex: header) + Array(payload.utf8)
    }

    private static func bytes(hex: String) -> [UInt8] {
        let digits = hex.compactMap(\.hexDigitValue)
        return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }
}
