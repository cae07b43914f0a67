@testable import PeerCache
@testable import PeerCacheEngine
import NIOCore
import PeerCacheCore
import PeerCacheTransport
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that the errors an application sees are counted, and that their messages name the key.
@Suite(.simulated, .timeLimit(.minutes(2))) struct FailureCountTests {
    private struct Broken: Error {}
    private typealias Kind = ErrorKind

    private func errors(_ cache: Cache<some Any, some Any>) -> [Kind: UInt64] {
        var counts: [Kind: UInt64] = [:]
        for kind in Kind.allCases where cache.untyped.statistics.errors.value(kind) > 0 {
            counts[kind] = cache.untyped.statistics.errors.value(kind)
        }
        return counts
    }

    @Test func failedOperationsAreCountedByCode() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { peer in
                peer.cache("failing", key: String.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { key -> String? in
                    if key.hasPrefix("bad") {
                        throw Broken()
                    }
                    return key
                }
            }
            let cache = caches[0]
            try await cache.expect("good", "good")
            #expect(errors(cache) == [:])
            // Some keys are loaded locally and throw `Broken`. The rest are loaded on the other peer.
            for number in 0..<20 {
                await #expect(throws: (any Error).self) { try await cache.get("bad \(number)") }
            }
            #expect(errors(cache) == [.loadFailed: 20])
            await #expect(throws: (any Error).self) { try await cache.getMany(["good", "bad"]) }
            #expect(errors(cache) == [.loadFailed: 21])
            let long = String(repeating: "k", count: 1025)
            try await expectError(.keyTooLong) { _ = try await cache.get(long) }
            try await expectError(.keyTooLong) { try await cache.set(long, "") }
            try await expectError(.keyTooLong) { try await cache.remove(long) }
            try await expectError(.keyTooLong) { _ = try await cache.explain(long) }
            try await expectError(.keyTooLong) { _ = try await cache.getMany([long]) }
            try await expectError(.invalidConfiguration) { try await cache.remove("good", sourceVersion: 1) }
            #expect(errors(cache) == [.loadFailed: 21, .keyTooLong: 5, .invalidConfiguration: 1])
            #expect(errors(caches[1]) == [:], "errors are counted only at the caller")
            let page = String(buffer: MetricsPage.text(peers[0].statistics))
            for (code, count) in ["loadFailed": 21, "keyTooLong": 5, "overloaded": 0] {
                #expect(
                    page.contains(
                        "peercache_operation_errors_total{\(cache.untyped.statistics.metrics.labels.text),code=\"\(code)\"} \(count)\n"
                    )
                )
            }
        }
    }

    @Test func cancellationIsNotCountedAsAnError() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("slow", key: Int.self, value: String.self) { _ -> String? in
                try await ClusterClock.sleep(for: .seconds(60))
                return nil
            }
            let call = Task { try await cache.get(1) }
            try await eventually("the load starts") { peers[0].snapshot().caches["slow"]?.loadsRunning == 1 }
            call.cancel()
            await #expect(throws: CancellationError.self) { try await call.value }
            #expect(errors(cache) == [:])
        }
    }

    /// The loader reads its own key, so it waits for itself until the load times out.
    @Test func loadTimeoutErrorNamesKeyAndTimeout() async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.reloadable().with(nearFor: .zero, loadTimeout: .milliseconds(300))
            let own = Lock<[Cache<String, String>]>([])
            let caches = peers.enumerated().map { index, peer in
                peer.cache("circle", key: String.self, value: String.self, options: options) { key in
                    try await own.withLock { $0[index] }.get(key)
                }
            }
            own.withLock { $0 = caches }
            for number in 0..<6 {
                let error = try await expectError(.loadTimedOut) { _ = try await caches[0].get("a\n\(number)") }
                let message = try #require(error?.message)
                for part in ["\"circle\"", "\"a\\n\(number)\"", "0.3 seconds", "reads the same key"] {
                    #expect(message.contains(part), "\(message)")
                }
            }
        }
    }

    @Test func keysInMessagesAreTruncatedAndEscaped() {
        func text(_ key: String) -> String {
            "\(KeyText(Array(key.utf8), isSecret: false))"
        }
        let long = String(repeating: "a", count: 63)
        #expect(text("user 7") == "\"user 7\"")
        #expect("\(KeyText([0x41], isSecret: true))" == "(secret)")
        #expect(text("") == "\"\"")
        #expect(text("a\"é") == "\"a\\\"\\u{00E9}\"")
        #expect(text(long + "aaa") == "\"\(long)a\"… (66 bytes)")
        #expect(text(long + "é") == "\"\(long)\"… (65 bytes)", "truncation does not split a character")
        #expect("\(KeyText(42.keyBytes, isSecret: false))" == "0x000000000000002a")
        #expect("\(KeyText([0xFF, 0x41], isSecret: false))" == "0xff41")
    }
}
