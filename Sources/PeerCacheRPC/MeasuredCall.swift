#if Tracing
internal import Tracing
#endif

/// Records the duration of one request to another peer, and adds a span for it to the caller's trace.
///
/// A span is created only if the package's `Tracing` trait is enabled and the calling task has an `InstrumentationContext`. Without a
/// context, tracing costs one task-local lookup.
struct MeasuredCall {
    private let connection: PeerConnection
    private let startedAt: Int64
    private(set) var kind = RequestKind.get
    #if Tracing
    private let span: (any Span)?
    private let trace: [UInt8]
    private var cache = ""
    #endif

    init(_ connection: PeerConnection, startedAt: Int64, cluster: String) {
        self.connection = connection
        self.startedAt = startedAt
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

    /// Calls `encode` to append the request, and attaches the trace. This must not call a tracer, because the connection's lock is held.
    mutating func encode(into frames: inout OutboundFrames, _ encode: (inout OutboundFrames) -> Void) {
        #if Tracing
        frames.trace = trace
        #endif
        encode(&frames)
        kind = frames.lastKind
        #if Tracing
        if trace.isEmpty {
            return
        }
        frames.trace = []
        cache = frames.lastCache
        #endif
    }

    func end(_ result: Result<PeerResponse, PeerCallError>, _ durations: StripedHistograms<CallKind>) {
        let duration = ClusterClock.monotonicNanoseconds &- startedAt
        durations.record(CallKind(kind), nanoseconds: duration)
        connection.traffic.recordCall(nanoseconds: duration)
        #if Tracing
        guard let span else { return }
        span.describe("\(kind)", cache: cache)
        switch result {
        case .success(let response):
            if response.status.isFailure {
                span.fail("\(response.status)")
            }
            if kind == .get, [.ok, .absent, .load].contains(response.status) {
                span.attributes["cache.hit"] = response.status == .ok && response.miss == nil
            }
        case .failure(let error):
            span.fail("\(error)")
        }
        span.end()
        #endif
    }
}

extension Cluster {
    /// Runs a loader in a new span if the read that triggered the load is traced. The loader's own spans become children of the new span.
    package func traceLoad<Result>(cache: String, _ load: () async throws -> Result) async rethrows -> Result {
        #if Tracing
        guard let context = InstrumentationContext.current else {
            return try await load()
        }
        let span = startSpan("load", context: context, ofKind: .internal)
        span.describe(cluster: name)
        span.describe("load", cache: cache)
        defer { span.end() }
        return try await InstrumentationContext.withValue(span.context) {
            do {
                return try await load()
            } catch {
                span.fail("\(type(of: error))")  // The error's text may contain user data.
                throw error
            }
        }
        #else
        return try await load()
        #endif
    }
}

/// Runs `body` within the trace that a request carries. Tasks that `body` starts, such as loaders, inherit the trace.
func continueTrace(_ trace: UnsafeRawBufferPointer, _ body: () -> Void) {
    #if Tracing
    if let context = TraceCarrier.context(in: trace) {
        return InstrumentationContext.withValue(context, operation: body)
    }
    #endif
    body()
}

#if Tracing

/// Encodes the trace context that is propagated between processes, as a sequence of null-terminated names and values.
private enum TraceCarrier {
    private struct Pairs: Injector, Extractor {
        func inject(_ value: String, forKey key: String, into carrier: inout [String: String]) {
            carrier[key] = value
        }

        func extract(key: String, from carrier: [String: String]) -> String? {
            carrier[key]
        }
    }

    /// Returns the encoded context. The result is empty if there is nothing to propagate, or if it would exceed the size limit.
    static func bytes(of context: InstrumentationContext) -> [UInt8] {
        var pairs: [String: String] = [:]
        InstrumentationSystem.instrument.inject(context, into: &pairs, using: Pairs())
        var bytes: [UInt8] = []
        for (name, value) in pairs.sorted(by: { $0.key < $1.key }) {
            bytes += Array(name.utf8) + [0] + Array(value.utf8) + [0]
        }
        return bytes.count <= WireLimits.traceBytesMax ? bytes : []
    }

    static func context(in bytes: UnsafeRawBufferPointer) -> InstrumentationContext? {
        if bytes.isEmpty {
            return nil
        }
        let parts: [String] = bytes.split(separator: 0, omittingEmptySubsequences: false).map { String(decoding: $0, as: UTF8.self) }
        var pairs: [String: String] = [:]
        for index in stride(from: 0, to: parts.count - 1, by: 2) {
            pairs[parts[index]] = parts[index + 1]
        }
        var context = InstrumentationContext.topLevel
        InstrumentationSystem.instrument.extract(pairs, into: &context, using: Pairs())
        return context
    }
}

extension Span {
    /// Sets attributes that follow OpenTelemetry's database conventions. Keys and values are never recorded.
    fileprivate func describe(cluster: String) {
        attributes["db.system.name"] = "peercache"
        attributes["db.namespace"] = cluster
    }

    fileprivate func describe(_ operation: String, cache: String) {
        operationName = cache.isEmpty ? operation : "\(operation) \(cache)"
        attributes["db.operation.name"] = operation
        if !cache.isEmpty {
            attributes["db.collection.name"] = cache
        }
    }

    fileprivate func fail(_ type: String) {
        attributes["error.type"] = type
        setStatus(SpanStatus(code: .error))
    }
}

extension ResponseStatus {
    /// Whether the status marks a span as failed. Ordinary results and redirects are not failures.
    fileprivate var isFailure: Bool {
        switch self {
        case .ok, .absent, .load, .valueOmitted, .removed, .superseded, .discarded, .notOwner, .notReplica, .noLoader, .abstained,
            .conflict:
            false
        case .loadFailed, .overloaded, .incompatible, .unsupported, .valueTooLarge, .clockSkew, .shuttingDown, .timedOut, .malformed,
            .tooLate:
            true
        }
    }
}
#endif
