import Foundation
import MetricsTestKit
import NIOCore
import PeerCacheCore
import PeerCacheStore
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

@Suite(.simulated, .timeLimit(.minutes(2))) struct MetricTests {
    @Test func everyCounterHasOneMetricAndMetricNamesAreValid() {
        var caches: [CacheCounter] = []
        var peers: [PeerCounter] = []
        for metric in Metric.all {
            switch metric.source {
            case .caches(let counters):
                caches += counters.map(\.counter)
            case .peer(let counter):
                peers.append(counter)
            case .read:
                break
            }
            #expect(metric.name.wholeMatch(of: /[a-z][a-z0-9_]*/) != nil)
            #expect(!metric.help.isEmpty)
            #expect(!metric.help.contains("\n"))
            #expect((metric.kind == .counter) == metric.name.hasSuffix("_total"), "\(metric.name)")
        }
        #expect(Set(Metric.all.map(\.name)).count == Metric.all.count)
        #expect(caches.sorted { $0.rawValue < $1.rawValue } == CacheCounter.allCases)
        #expect(peers.sorted { $0.rawValue < $1.rawValue } == PeerCounter.allCases)
    }

    @Test func everyMetricIsDocumented() throws {
        let path = #filePath.replacing(/Tests.PeerCacheTests.+/, with: "docs/reference/metrics.md")
        let page = try String(contentsOfFile: path, encoding: .utf8)
        for metric in Metric.all {
            #expect(page.contains("`\(metric.name)`"), "\(metric.name)")
        }
    }

    @Test(.realTime) func thePageIsInPrometheusFormat() async throws {
        let configure = { @Sendable (configuration: inout CachePeerConfiguration) in
            configuration.admin = .init(port: 0)
            configuration.identity.region = "eu"
            configuration.otherRegions = ["us": .peers(["\(ClosedPorts.first)"])]
        }
        try await withCluster(of: 2, configure: configure) { peers in
            let cache = peers.map { $0.cache("a \"b\"\\c\nd", key: Int.self, value: String.self) { "\($0)" } }[0]
            for id in 0..<50 {
                _ = try await cache.get(id)
            }
            try await cache.set(1, "x")
            try await peers[0].everywhere("rates", initially: 0, refreshEvery: .seconds(60)) { 1 }.reload()
            let page = String(buffer: MetricsPage.text(peers[0].statistics))
            let samples = try Samples(page)
            let namesWhileHealthy = Set(Metric.all.map(\.fullName)).subtracting(["peercache_load_outlier"])
            #expect(samples.names == namesWhileHealthy)
            #expect(page.contains(#"cache="a \"b\"\\c\nd""#))
            let label = #"cluster="test",region="eu",cache="a \"b\"\\c\nd""#
            #expect(samples.values[#"peercache_region_reached{cluster="test",region="eu",other_region="us"}"#] == 0)
            let reads = ["near", "own", "peer"].compactMap { samples.values["peercache_hits_total{\(label),served=\"\($0)\"}"] }
            let reasons = MissReason.allCases.map(\.rawValue) + ["unknown"]
            let misses = reasons.compactMap { samples.values["peercache_misses_total{\(label),reason=\"\($0)\"}"] }.reduce(0, +)
            #expect(reads.count == 3)
            #expect(reads.reduce(misses, +) == 50)
            // Near-cache hits are not timed. There were none here, because each key was read once.
            let timed = "peercache_operation_duration_seconds"
            #expect(samples.values["\(timed)_count{\(label),op=\"get\"}"] == 50)
            #expect(samples.values["\(timed)_bucket{\(label),op=\"get\",le=\"+Inf\"}"] == 50)
            #expect(samples.values["\(timed)_count{\(label),op=\"set\"}"] == 1)
            #expect((samples.values["\(timed)_sum{\(label),op=\"get\"}"] ?? 0) > 0)
            let own = #"cluster="test",region="eu""#
            #expect((samples.values["peercache_link_calls_total{\(own),peer=\"\(peers[1].address ?? "")\"}"] ?? 0) > 0)
            #expect(samples.values["peercache_members{\(own)}"] == 2)
            #expect((samples.values["process_resident_memory_bytes"] ?? 0) > 1_000_000)
            #expect((samples.values["process_open_fds"] ?? 0) > 3)
        }
    }

    @Test func swiftMetricsReceivesAllButProcessMetrics() async throws {
        let metrics = TestMetrics()
        try await withCluster(of: 2, configure: { $0.metricsFactory = metrics }) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self) { "\($0)" }
            for id in 0..<500 {
                _ = try await cache.get(id)
            }
            let labels = [("cluster", "test"), ("cache", "c")]
            for metric in Metric.all where !metric.isProcessMetric && metric.label == nil {
                let labels = metric.isPerCache ? labels : [("cluster", "test")]
                try await eventually("\(metric.name) is reported") {
                    switch metric.kind {
                    case .counter:
                        (try? metrics.expectCounter(metric.fullName, labels)) != nil
                    case .gauge:
                        (try? metrics.expectRecorder(metric.fullName, labels)) != nil
                    case .histogram:
                        (try? metrics.expectTimer(metric.fullName, labels)) != nil
                    }
                }
            }
            let reads = try metrics.expectTimer("peercache_operation_duration_seconds", labels + [("op", "get")])
            try await eventually("durations are reported in proportion") { (1...200).contains(reads.values.count) }
            #expect(throws: (any Error).self) { try metrics.expectRecorder("process_open_fds") }
        }
    }

    /// Registration and reporting both take the registry's lock and the reporter's lock, so they could deadlock.
    @Test(.realTime) func cachesCanBeRegisteredWhileMetricsAreReported() async throws {
        var configuration = CachePeerConfiguration(cluster: "test")
        configuration.metricsFactory = TestMetrics()
        let peer = try CachePeer(configuration: configuration)
        _ = peer.cache("c", key: Int.self, value: String.self, options: .reloadable())
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                for _ in 0..<300 {
                    _ = peer.cache("c", key: Int.self, value: Int.self, options: .reloadable())
                }
            }
            group.addTask {
                for _ in 0..<300 {
                    peer.metrics.reporter?.report(peer.statistics)
                }
            }
        }
        #expect(peer.engine.caches.all.count == 1)
    }

    @Test func registeringACacheAgainDoesNotDoubleCount() async throws {
        let metrics = TestMetrics()
        try await withCluster(of: 1, configure: { $0.metricsFactory = metrics }) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            let sets = try metrics.expectCounter("peercache_sets_total", [("cluster", "test"), ("cache", "c")])
            for id in 0..<5 {
                try await cache.set(id, "x")
            }
            try await eventually("the sets are reported") { sets.totalValue == 5 }
            _ = peers[0].cache("c", key: Int.self, value: Int.self, options: .reloadable())
            try await cache.set(1, "x")
            try await eventually("the next report has arrived") { sets.totalValue > 5 }
            #expect(sets.totalValue == 6)
        }
    }

    /// The cache has no loader. Each `getOrLoad` call in the loop misses and runs its closure.
    @Test func getOrLoadCountsLoadsAsMisses() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("pages", key: Int.self, value: String.self, options: .reloadable()) }
            for key in 0..<40 {
                #expect(try await caches[key % 2].getOrLoad(key) { "page \(key)" } == "page \(key)")
            }
            func sum(_ path: KeyPath<PeerSnapshot.Cache, UInt64>) -> UInt64 {
                peers.reduce(0) { $0 + ($1.snapshot().caches["pages"]?[keyPath: path] ?? 0) }
            }
            #expect(sum(\.misses) == 40)
            #expect(sum(\.ownHits) + sum(\.peerHits) == 0)
            #expect(sum(\.loads) == 40)
            _ = try await caches[0].getOrLoad(1) { nil }
            #expect(sum(\.misses) == 40)
        }
    }

    @Test func evictionsAreCountedPerCache() async throws {
        try await withCluster(of: 1, configure: { $0.memory = .megabytes(2) }) { peers in
            let pages = peers[0].cache("pages", key: Int.self, value: [UInt8].self, options: .reloadable())
            let sessions = peers[0].cache("sessions", key: Int.self, value: [UInt8].self, options: .reloadable())
            for key in 0..<100 {
                try await sessions.set(key, [1])
            }
            for key in 0..<1_000 {
                try await pages.set(key, [UInt8](repeating: 1, count: 10_000))
            }
            func evictions(_ cache: UntypedCache) -> Int {
                peers[0].engine.store.evictions(of: cache.index)
            }
            #expect(evictions(pages.untyped) > 500)
            #expect(UInt64(evictions(pages.untyped) + evictions(sessions.untyped)) == peers[0].snapshot().evictions)
        }
    }

    @Test func getManyIsTimedAndSampled() async throws {
        try await withCluster(of: 3, configure: { $0.minimumPeers = 2 }) { peers in
            let peer = peers[0]
            let strict = peers.map { peer in
                peer.cache("strict", key: Int.self, value: Int.self, options: .strict) { key in
                    try await ClusterClock.sleep(for: .milliseconds(30))
                    return key
                }
            }[0]
            try await eventually("all peers are ready") { peers.allSatisfy { $0.readiness.isReady } }
            #expect(try await strict.getMany([1]) == [1: 1])
            let reads = strict.untyped.statistics.metrics.operations.reading(.getMany)
            #expect(reads.count == 1, "the duration includes the load")
            #expect(reads.sum.nanoseconds >= 30_000_000, "the duration includes the load")
            let fast = peers.map { $0.cache("fast", key: Int.self, value: Int.self, options: .reloadable().with(nearFor: .zero)) }[0]
            for key in 0..<8 {
                try await fast.set(key, key)
            }
            for _ in 0..<500 {
                _ = try await fast.getMany(0..<8)
            }
            let sampled = peer.engine.hotKeys.top(20).filter { $0.key.cache == fast.untyped.index }.reduce(0) { $0 + $1.reads }
            #expect((1000...8000).contains(sampled), "estimated \(sampled) of 4000 reads")
        }
    }

    @Test func quantilesAreInterpolatedWithinBuckets() {
        let buckets = DurationBuckets.calls
        let histograms = StripedHistograms<CacheMetrics.Operation>(buckets)
        for microseconds in 1...1000 {
            histograms.record(.set, duration: .microseconds(Int64(microseconds)))
        }
        histograms.record(.get, duration: .seconds(60))
        let sets = histograms.reading(.set)
        #expect(sets.count == 1000)
        #expect(sets.sum.nanoseconds == 500_500_000)
        #expect(sets.counts.prefix(5) == [100, 150, 250, 500, 0])
        #expect(sets.counts.quantile(0.5, buckets)?.nanoseconds == 500_000)
        #expect(sets.counts.quantile(0.99, buckets)?.nanoseconds == 990_000)
        #expect(histograms.reading(.get).counts.quantile(0.5, buckets)?.nanoseconds == 10_000_000_000)
        #expect(histograms.reading(.remove).counts.quantile(0.5, buckets) == nil)
    }
}

extension Metric {
    fileprivate var isPerCache: Bool {
        if case .caches = source {
            return true
        }
        return ["load_duration", "operation_duration_seconds", "cache_bytes", "cache_evictions_total", "cache_entries"].contains(name)
    }
}

/// A parser for the subset of the Prometheus text format that the metrics page uses. It is as strict as Prometheus.
private struct Samples {
    struct Malformed: Error {
        let line: String
    }

    var names: Set<String> = []
    var values: [String: Double] = [:]

    init(_ page: String) throws {
        var type = ""
        var name = ""
        var previousBucket: (series: String, count: Double) = ("", 0)
        for line in page.split(separator: "\n", omittingEmptySubsequences: false).dropLast() {
            if let (_, help) = try /# HELP ([a-z_]+) \S.*/.wholeMatch(in: line)?.output {
                guard names.insert(String(help)).inserted else {
                    throw Malformed(line: "duplicate metric: \(line)")
                }
                name = String(help)
            } else if let (_, typed, kind) = try /# TYPE ([a-z_]+) (counter|gauge|histogram)/.wholeMatch(in: line)?.output {
                guard typed == name else {
                    throw Malformed(line: String(line))
                }
                type = String(kind)
            } else if let (_, sample, labels, value) = try /([a-z_]+)(\{(?:[a-z_]+="(?:[^"\\]|\\["\\n])*",?)+\})? (\S+)/.wholeMatch(
                in: line
            )?.output {
                guard let number = Double(value), number >= 0, values["\(sample)\(labels ?? "")"] == nil else {
                    throw Malformed(line: String(line))
                }
                let belongsToMetric = type == "histogram" ? ["_bucket", "_sum", "_count"].contains { sample == name + $0 } : sample == name
                guard belongsToMetric else {
                    throw Malformed(line: String(line))
                }
                values["\(sample)\(labels ?? "")"] = number
                guard sample.hasSuffix("_bucket"), let labels else { continue }
                let series = labels.replacing(/le="[^"]+"/, with: "")
                guard series != previousBucket.series || number >= previousBucket.count else {
                    throw Malformed(line: "bucket count decreases: \(line)")
                }
                previousBucket = (String(series), number)
            } else {
                throw Malformed(line: String(line))
            }
        }
    }
}
