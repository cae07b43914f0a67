#if Tracing
import InMemoryTracing
import Testing
import Tracing

@testable import PeerCache
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// The tracer is process-wide, so it is installed once and the tests identify their spans by cache name.
@Suite(.simulated, .timeLimit(.minutes(1)), .serialized) struct TracingTests {
    private static let tracer = {
        let tracer = InMemoryTracer()
        InstrumentationSystem.bootstrap(tracer)
        return tracer
    }()

    private func spans(of cache: String) -> [FinishedInMemorySpan] {
        Self.tracer.finishedSpans.filter { $0.operationName.hasSuffix(" \(cache)") }
    }

    @Test(.serialized, arguments: [CacheOptions.LoadsOn.caller, .owner])
    func readIsOneTraceFromCallerToLoader(loadsOn: CacheOptions.LoadsOn) async throws {
        let tracer = Self.tracer
        try await withCluster(of: 2) { peers in
            let caches = peers.map { peer in
                peer.cache("traced", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero, loadsOn: loadsOn)) {
                    id in
                    withSpan("query") { _ in "row \(id)" }
                }
            }
            // Until the peers are ready, the owner also queries previous owners, which would add spans.
            try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }
            var id = 0
            while try await caches[0].explain(id).isOwnedHere {
                id += 1
            }
            try await withSpan("request") { _ in try await caches[0].expect(id, "row \(id)") }
            let request = try #require(tracer.finishedSpans.last { $0.operationName == "request" })
            let trace = tracer.finishedSpans.filter { $0.spanContext.traceID == request.spanContext.traceID }
            func child(_ parent: FinishedInMemorySpan, _ name: String) throws -> FinishedInMemorySpan {
                try #require(
                    trace.first { $0.operationName == name && $0.spanContext.parentSpanID == parent.spanContext.spanID },
                    "\(name) in \(trace)"
                )
            }
            let call = try child(request, "get traced")
            let load = try child(loadsOn == .owner ? call : request, "load traced")
            _ = try child(load, "query")
            #expect(call.kind == .client)
            #expect(load.kind == .internal)
            #expect(trace.count == (loadsOn == .owner ? 4 : 5), "a caller that loads also sends the value")
            #expect(!trace.contains { "\($0.attributes)".contains("row \(id)") })
        }
    }

    @Test func loaderErrorFailsTheSpanWithoutRecordingItsText() async throws {
        struct Failure: Error {
            let secret = "name of a customer"
        }
        _ = Self.tracer
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("failing", key: Int.self, value: String.self) { _ in throw Failure() }
            await withSpan("request") { _ in _ = try? await cache.get(1) }
            let span = try #require(spans(of: "failing").first)
            #expect(span.status?.code == .error)
            #expect(span.errors.isEmpty)
            #expect(!"\(span.attributes)".contains("customer"))
        }
    }

    @Test func noSpanIsCreatedWithoutAParentSpan() async throws {
        _ = Self.tracer
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("quiet", key: Int.self, value: String.self) { "row \($0)" } }
            for id in 0..<50 {
                try await caches[0].expect(id, "row \(id)")
            }
            #expect(spans(of: "quiet").isEmpty)
        }
    }
}
#endif
