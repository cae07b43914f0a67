public import PeerCache
internal import PeerCacheCore
internal import PeerCacheTier

/// The error that reports a violation of the `TierStore` contract.
public struct TierStoreProblem: Error, Sendable, CustomStringConvertible {
    /// The rule that the store violated, and what the store returned instead.
    public let description: String
}

/// Checks that a custom tier store meets the peers' requirements. This takes at most a few seconds if the store responds in milliseconds.
///
/// ```swift
/// @Test func ourStoreIsATier() async throws { try await checkTierStore(OurStore(testDatabase)) }
/// ```
///
/// The check writes a few hundred entries of up to 1 MB, with a one-minute lifetime and random keys that start with `peercache:1:check`.
/// - Throws: ``TierStoreProblem`` for the first violated rule, or any error that the store throws.
public func checkTierStore(_ store: some TierStore) async throws {
    let check = TierStoreCheck(store: store)
    try await check.connecting()
    try await check.missingKeys()
    try await check.bytes()
    try await check.order()
    try await check.batches()
    try await check.races()
}

/// The individual checks that `checkTierStore` runs.
private struct TierStoreCheck<Store: TierStore>: Sendable {
    let store: Store
    private let names = TierKeyFormat(cluster: "check", cache: "\(UInt64.random(in: .min ... .max))")

    /// Returns an entry with the given version. If `value` is nil, the entry is a removal.
    private func entry(_ key: [UInt8], clock: UInt64, origin: UInt32 = 1, value: [UInt8]?) -> TierEntry {
        var content = TierRecord.Content.removal
        if let value {
            content = .value(value, expiresAt: nil, typeFingerprint: 0, datasetHash: 0)
        }
        let record = TierRecord(Stamp(clock: ClockReading(rawValue: clock), origin: origin), content)
        return TierEntry(key: names.entry(key), value: record.bytes, lifetime: .seconds(60))
    }

    private func expect(_ isTrue: Bool, _ problem: String) throws {
        if !isTrue {
            throw TierStoreProblem(description: problem)
        }
    }

    private func write(_ entry: TierEntry, isStored: Bool, _ situation: String) async throws {
        let results = try await store.write([entry])
        try expect(results == [isStored], "write(_:) must return [\(isStored)] for \(situation); it returned \(results)")
    }

    private func expect(_ entry: TierEntry?, at key: [UInt8], _ situation: String) async throws {
        let values = try await store.read([names.entry(key)])
        let expected = entry == nil ? "[nil]" : "the stored value"
        try expect(values == [entry?.value], "read(_:) must return \(expected) \(situation)")
    }

    func connecting() async throws {
        let first = try await store.connect()
        let second = try await store.connect()
        try expect(!first.isEmpty, "connect() must return a non-empty name")
        try expect(first == second, "connect() must return the same name unless writes were lost; it returned \(first) and \(second)")
    }

    func missingKeys() async throws {
        try await expect(nil, at: [1], "for a key that was never written")
        let values = try await store.read([])
        let results = try await store.write([])
        try expect(values.isEmpty && results.isEmpty, "read(_:) and write(_:) must return an empty array for empty input")
    }

    /// Checks that keys and values can contain arbitrary bytes.
    func bytes() async throws {
        let all = (0...255).map { UInt8($0) }
        let longest = [UInt8](repeating: UInt8(ascii: ":"), count: 1024)
        let cases: [(key: [UInt8], value: [UInt8])] = [(all, all), (all.reversed(), []), ([], [0]), ([0], [0, 0]), (longest, all)]
        for (key, value) in cases {
            let entry = entry(key, clock: 1, value: value)
            try await write(entry, isStored: true, "a new key")
            try await expect(entry, at: key, "for arbitrary binary keys and values, with keys of up to 1,294 bytes")
        }

        let long = entry([2], clock: 1, value: [UInt8](repeating: 7, count: 1_000_000))
        try await write(long, isStored: true, "a value of 1 MB")
        try await expect(long, at: [2], "for a value of 1 MB")
    }

    /// Checks that the store compares versions correctly. The test versions differ in various places, including the high bit of a byte.
    func order() async throws {
        let versions: [(clock: UInt64, origin: UInt32)] = [
            (1, 1), (1, 0x7F), (1, 0x80), (1, .max), (2, 0), (0x7F00, 0), (0x8000, 0), (1 << 62, 5), (1 << 63, 0),
        ]
        for (index, (older, newer)) in zip(versions, versions.dropFirst()).enumerated() {
            let key = [3, UInt8(index)]
            let first = entry(key, clock: older.clock, origin: older.origin, value: [1])
            let second = entry(key, clock: newer.clock, origin: newer.origin, value: [2])
            try await write(second, isStored: true, "a new key")
            try await write(first, isStored: false, "version \(first.version) when \(second.version) is stored")
            try await expect(second, at: key, "after an older write, which must not replace the newer one")
            try await write(second, isStored: true, "the version that is already stored, because writes are retried")
        }

        let original = entry([4], clock: 1, value: [1])
        let removal = entry([4], clock: 2, value: nil)
        try await write(original, isStored: true, "a new key")
        try await write(removal, isStored: true, "a removal, which is stored like any other entry")
        try await write(original, isStored: false, "a write that is older than the removal")
        try await expect(removal, at: [4], "after a removal, which is the removal's own entry")
    }

    func batches() async throws {
        let entries = (0..<200).map { entry([5, UInt8($0)], clock: 5, value: [UInt8($0)]) }
        let results = try await store.write(entries)
        try expect(results == entries.map { _ in true }, "write(_:) must return true for each of 200 new entries")

        let keys = [entries[7].key, names.entry([6]), entries[199].key, entries[7].key] + entries.map(\.key)
        let values = try await store.read(keys)
        try expect(
            values == [entries[7].value, nil, entries[199].value, entries[7].value] + entries.map(\.value),
            "read(_:) must return values in the order of the keys, including duplicate keys"
        )

        let older = entry([5, 0], clock: 4, value: [9])
        let newer = entry([5, 1], clock: 6, value: [9])
        let anotherOlder = entry([5, 2], clock: 4, value: [9])
        let mixed = try await store.write([older, newer, anotherOlder])
        try expect(mixed == [false, true, false], "write(_:) must accept or reject each entry independently; it returned \(mixed)")
    }

    /// Checks that the highest version wins among concurrent writes to one key, regardless of their order.
    func races() async throws {
        for round in 0..<8 {
            let key = [7, UInt8(round)]
            try await withThrowingTaskGroup(of: Void.self) { group in
                for time in (1...24).shuffled() {
                    group.addTask { _ = try await store.write([entry(key, clock: UInt64(time), value: [UInt8(time)])]) }
                }
                try await group.waitForAll()
            }
            let rule = "with the highest version after 24 concurrent writes; the comparison and the write must be atomic"
            try await expect(entry(key, clock: 24, value: [24]), at: key, rule)
        }
    }
}
