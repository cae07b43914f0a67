import Testing

@testable import PeerCacheStore
import PeerCacheTestTraits

/// Tests the size of the frequency sketch, and its behaviour when memory is refused.
@Suite(.parallel) struct PolicyMemoryTests {
    private func bytes(_ kind: PolicyKind, entries count: Int, expected: Int = 0) -> Int {
        let cache = TestPolicy(kind, entriesExpected: expected)
        for number in 0..<count {
            cache.insert(key: number)
            cache.resizeIfDue()
        }
        cache.fit()
        let bytes = cache.bytes
        #expect(bytes == cache.memory.bytes)
        cache.policy.releaseMemory(cache.memory)
        #expect(cache.bytes == 0)
        #expect(cache.memory.bytes == 0)
        #expect(cache.memory.faults.isEmpty)
        return bytes
    }

    @Test(arguments: [1, 100, 2047, 2049, 3000, 10_000, 62_500, 100_000])
    func sketchSizeIsProportionalToEntryCount(count: Int) {
        // Allow for the table's directory and for rounding. Rounding adds up to 512 bytes to a small table, and up to a quarter of
        // `pieceBytes` to a larger one.
        let slack = max(512, count > 2048 ? LineTable.pieceBytes / 4 : 0) + 64 + count / 500
        let sketch = bytes(.tinyLFU, entries: count)
        #expect(sketch <= 8 * count + slack)
        #expect(sketch >= 4 * count)
        if count >= 62_500 {
            #expect(Double(sketch) <= 8.4 * Double(count))
        }
        #expect(bytes(.lru, entries: count) == 0)
        #expect(bytes(.tinyLFU, entries: 1, expected: count) >= 4 * count)
    }

    @Test(arguments: [0, 64, 600, 5000, 40_000])
    func sketchKeepsItsSizeWhenMemoryIsRefused(limit: Int) {
        let cache = TestPolicy(.tinyLFU, memory: PolicyTestMemory(limit: limit))
        var previous = 0
        for number in 0..<20_000 {
            if cache.cost >= 10_000 {
                cache.evict()
            }
            cache.insert(key: number)
            cache.resizeIfDue()
            if cache.bytes != cache.memory.bytes || cache.bytes > limit || cache.bytes < previous {
                Issue.record("\(cache.bytes) bytes, \(cache.memory.bytes) allocated, \(previous) before, limit \(limit)")
                break
            }
            previous = cache.bytes
        }
        cache.memory.limit = .max
        cache.fit()
        #expect(cache.bytes >= 70_000)
        cache.policy.releaseMemory(cache.memory)
        #expect(cache.memory.bytes == 0)
        #expect(cache.memory.faults.isEmpty)
    }

    @Test func sketchShrinksWithEntryCount() {
        let cache = TestPolicy(.tinyLFU)
        for number in 0..<50_000 {
            cache.insert(key: number)
        }
        cache.fit()
        #expect(cache.bytes > 390_000)
        for _ in 0..<45_000 {
            cache.evict()
        }
        cache.fit()
        #expect(cache.bytes < 80_000)
    }

    @Test func everyLineOfTableIsReachableAndDistinct() {
        let memory = PolicyTestMemory()
        var table = LineTable()
        for lines in [8, 24, 104, 256, 512, 768, 1280] {
            for _ in 0..<100 where table.isResizeDue(to: lines) {
                _ = table.resize(to: lines, memory)
            }
            #expect(table.lines == lines)
            for index in 0..<table.lines {
                table.line(at: index).storeBytes(of: index, as: Int.self)
            }
            var seen: Set<Int> = []
            for hash in 0..<UInt32(8192) {
                seen.insert(table.line(hash).load(as: Int.self))
            }
            #expect(seen == Set(0..<lines))
        }
        table.removeAll(memory)
        #expect(memory.bytes == 0)
    }
}
