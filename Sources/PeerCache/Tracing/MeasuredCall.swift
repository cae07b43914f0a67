internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheTransport

#if Tracing
internal import Tracing
#endif

/// One call to another peer, for metrics, and for the trace of whoever calls.
///
/// Spans are there with the package's trait `Tracing` alone, and only where the calling task has a `InstrumentationContext`: without one a call looks at
/// one task-local value.
struct MeasuredCall {
    private let connection: PeerConnection
    private let began: Int64
    private var kind = RequestKind.get
    #if Tracing
    private let span: (any Span)?
    private let trace: [UInt8]
    private var cache = ""
    #endif

    init(_ connection: PeerConnection, began: Int64, cluster: String) {
        self.connection = connection
        self.began = began
        #if Tracing
        span = InstrumentationContext.current.map { context in
            let span = startSpan("call", context: context, ofKind: .client)
            span.describe(cluster: cluster)
            span.attributes["server.address"] = connection.record.address.host
            span.attributes["server.port"] = Int(connection.record.address.port)
            return span
        }
        trace = span.map { TraceCarrier.bytes(of: $0.context) } ?? []
        #endif
    }

    /// `encode` appends the call's request. Under the connection's lock, so no tracer is called.
    mutating func encode(into frames: inout OutboundFrames, _ encode: (inout OutboundFrames) -> Void) {
        #if Tracing
        frames.trace = trace
        #endif
        encode(&frames)
        kind = frames.lastKind
        #if Tracing
        if trace.isEmpty { return }
        frames.trace = []
        cache = frames.lastCache
        #endif
    }

    func end(_ answer: Result<PeerResponse, PeerCallError>, _ metrics: PeerMetrics) {
        metrics.called(connection, kind, since: began)
        #if Tracing
        guard let span else { return }
        span.describe("\(kind)", cache: cache)
        switch answer {
        case .success(let response):
            if response.status.isFailure { span.fail("\(response.status)") }
            if kind == .get, [.ok, .absent, .load].contains(response.status) {
                span.attributes["cache.hit"] = response.status == .ok && response.miss == nil
            }
        case .failure(let error): span.fail("\(error)")
        }
        span.end()
        #endif
    }
}

extension UntypedCache {
    /// Calls the user's loader: in a span of its own, if the read that caused it is traced. What the loader traces itself belongs to that one.
    func traced(_ loader: ErasedLoader, _ key: [UInt8], _ old: Found?) async throws -> ErasedLoader.Result? {
        #if Tracing
        guard let context = InstrumentationContext.current else { return try await loader.load(key, old) }
        let span = startSpan("load", context: context, ofKind: .internal)
        span.describe(cluster: peer.configuration.cluster)
        span.describe("load", cache: name)
        defer { span.end() }
        return try await InstrumentationContext.withValue(span.context) {
            do { return try await loader.load(key, old) } catch {
                span.fail("\(type(of: error))")  // its text may have data of users
                throw error
            }
        }
        #else
        return try await loader.load(key, old)
        #endif
    }
}

extension RequestServer {
    /// Answers requests within the traces that they are part of.
    var traced: any PeerRequestHandler {
        #if Tracing
        TracedRequests(server: self)
        #else
        self
        #endif
    }
}

#if Tracing
private struct TracedRequests: PeerRequestHandler {
    let server: RequestServer

    /// Tasks that are started meanwhile have the context, too: loaders run in such.
    func handle(_ request: WireRequest, on connection: PeerConnection) {
        guard let context = TraceCarrier.context(in: request.trace) else { return server.handle(request, on: connection) }
        InstrumentationContext.withValue(context) { server.handle(request, on: connection) }
    }
    func cancelled(requestID: UInt64, on connection: PeerConnection) { server.cancelled(requestID: requestID, on: connection) }
    func invalidated(_ invalidation: WireInvalidation, by peer: PeerID) { server.invalidated(invalidation, by: peer) }
    func opened(_ connection: PeerConnection) { server.opened(connection) }
    func closed(_ connection: PeerConnection) { server.closed(connection) }
}

/// What tracers hand from process to process: names and values, each ended by a zero byte.
private enum TraceCarrier {
    private struct Pairs: Injector, Extractor {
        func inject(_ value: String, forKey key: String, into carrier: inout [String: String]) { carrier[key] = value }
        func extract(key: String, from carrier: [String: String]) -> String? { carrier[key] }
    }

    /// Empty: there is nothing to hand on, or more than a request may bring.
    static func bytes(of context: InstrumentationContext) -> [UInt8] {
        var pairs: [String: String] = [:]
        InstrumentationSystem.instrument.inject(context, into: &pairs, using: Pairs())
        var bytes: [UInt8] = []
        for (name, value) in pairs.sorted(by: { $0.key < $1.key }) { bytes += Array(name.utf8) + [0] + Array(value.utf8) + [0] }
        return bytes.count <= WireLimits.traceBytesMax ? bytes : []
    }

    static func context(in bytes: UnsafeRawBufferPointer) -> InstrumentationContext? {
        if bytes.isEmpty { return nil }
        let parts: [String] = bytes.split(separator: 0, omittingEmptySubsequences: false).map { String(decoding: $0, as: UTF8.self) }
        var pairs: [String: String] = [:]
        for index in stride(from: 0, to: parts.count - 1, by: 2) { pairs[parts[index]] = parts[index + 1] }
        var context = InstrumentationContext.topLevel
        InstrumentationSystem.instrument.extract(pairs, into: &context, using: Pairs())
        return context
    }
}

extension Span {
    /// By OpenTelemetry's conventions for databases. Neither keys nor values.
    fileprivate func describe(cluster: String) {
        attributes["db.system.name"] = "peercache"
        attributes["db.namespace"] = cluster
    }

    fileprivate func describe(_ operation: String, cache: String) {
        operationName = cache.isEmpty ? operation : "\(operation) \(cache)"
        attributes["db.operation.name"] = operation
        if !cache.isEmpty { attributes["db.collection.name"] = cache }
    }

    fileprivate func fail(_ type: String) {
        attributes["error.type"] = type
        setStatus(SpanStatus(code: .error))
    }
}

extension ResponseStatus {
    /// Not those that are answers, or send the caller elsewhere.
    fileprivate var isFailure: Bool {
        switch self {
        case .ok, .absent, .load, .held, .removed, .superseded, .forgotten, .notOwner, .notHolder, .noLoader, .abstained, .overtaken: false
        case .loadFailed, .overloaded, .incompatible, .unsupported, .valueTooLarge, .clockSkew, .shuttingDown, .timedOut, .malformed,
            .tooLate:
            true
        }
    }
}
#endif
