import Foundation
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

@Suite(.simulated) struct DecodedSizeTests {
    private func heapBytes(_ value: Any) -> Double {
        var budget = 256
        return DecodedSize.heapBytes(of: value, budget: &budget)
    }

    @Test func estimateCoversStringsCollectionsAndNestedValues() {
        struct Page {
            var title: String?
            var lines: [String]
            var counts: [Int: Int]
            var data: Data
        }
        let line = String(repeating: "x", count: 1000)
        let page = Page(
            title: line,
            lines: Array(repeating: line, count: 10),
            counts: Dictionary(uniqueKeysWithValues: zip(0..<1000, 0...)),
            data: Data(count: 50_000)
        )
        #expect((90_000...96_000).contains(heapBytes(page)), "1,000 + 10,000 + 32,000 + 50,000 bytes, plus headers")
        #expect(heapBytes("short") == 0)
        #expect(heapBytes([Int]()) == 0)
        #expect(heapBytes(0..<Int.max) == 0)
    }

    @Test func estimateStopsAtItsBudgetAndAtClassInstances() {
        indirect enum List {
            case end
            case node(String, List)
        }
        final class Object {
            let text = String(repeating: "x", count: 10_000)
        }
        let list = (0..<1000).reduce(List.end) { list, _ in .node(String(repeating: "x", count: 60), list) }
        #expect((1000...25_600).contains(heapBytes(list)))
        #expect(heapBytes(Object()) < 100)
    }

    @Test func samplingPausesWhileTheEstimateHoldsAndResumesWhenValuesGrow() {
        let size = DecodedSize()
        let encodedBytes = 4_000
        func charge(numbers count: Int) -> Int {
            size.tick()
            return size.charge(for: Array(repeating: 1, count: count), encodedBytes: encodedBytes)
        }
        #expect(charge(numbers: 500) == encodedBytes)

        let charges = (0..<20).map { _ in charge(numbers: 10_000) }
        #expect(charges[14] == encodedBytes)
        #expect(charges[15] > encodedBytes, "64 KiB have passed")
        #expect(charges[16] > charges[15], "the estimate was still too low")
    }

    /// Each number takes two bytes as JSON, and eight bytes in memory.
    @Test func nearCacheHoldsAtMostTwiceItsBudgetOfDecodedValues() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("numbers", key: Int.self, value: [Int].self, options: .reloadable())
            let numbers = Array(repeating: 1, count: 2000)
            for key in 0..<800 {
                try await cache.set(key, numbers)
            }
            let decodedBytes = peers[0].snapshot().nearEntries * numbers.count * 8
            let budget = peers[0].engine.coherence.near.currentCostMax
            #expect((budget...2 * budget).contains(decodedBytes))
        }
    }

    #if Zstd
    /// A sample cannot measure a class instance, and the compressed size says nothing about it.
    @Test(arguments: [false, true]) func compressedObjectsAreCountedAtTheirUncompressedSize(isVersioned: Bool) async throws {
        final class Page: Codable, Sendable {
            let text: String

            init(text: String) {
                self.text = text
            }
        }
        try await withCluster(of: 1) { peers in
            let pageBytes = 64 << 10
            var options = CacheOptions.reloadable()
            options.sharesObjects = true
            let compressed = ValueCodec<Page>.json.compressed()
            let codec = isVersioned ? compressed.versioned { _ in 1 } : compressed
            let cache = peers[0].cache("pages", key: Int.self, value: Page.self, codec: codec, options: options)
            for key in 0..<100 {
                try await cache.set(key, Page(text: String(repeating: "x", count: pageBytes)))
            }
            let decodedBytes = peers[0].snapshot().nearEntries * pageBytes
            let budget = peers[0].engine.coherence.near.currentCostMax
            #expect(decodedBytes > 0)
            #expect(decodedBytes <= budget)
        }
    }
    #endif
}
