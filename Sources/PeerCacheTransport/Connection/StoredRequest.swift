package import NIOCore
package import PeerCacheProtocol

/// A copy of a request's header, which `ValueAssembly` keeps while the value arrives in chunks.
package struct StoredRequest {
    private let cache: [UInt8]
    private let key: [UInt8]
    private let trace: [UInt8]
    private let tags: [UInt8]
    /// The request's other fields. The buffer pointers are cleared, because they would outlive the memory that they point to.
    private let fields: WireRequest

    var kind: RequestKind { fields.kind }

    package init(_ request: WireRequest) {
        cache = Array(request.cache)
        key = Array(request.key)
        trace = Array(request.trace)
        tags = Array(request.tags)
        var fields = request
        fields.cache = .empty
        fields.key = .empty
        fields.value = .empty
        fields.trace = .empty
        fields.tags = .empty
        self.fields = fields
    }

    /// Calls `body` with the reconstructed request and its value. The request's pointers are valid only during the call.
    package func withRequest(value: ByteBuffer, _ body: (WireRequest) -> Void) {
        cache.withUnsafeBytes { cache in
            key.withUnsafeBytes { key in
                trace.withUnsafeBytes { trace in
                    tags.withUnsafeBytes { tags in
                        value.withUnsafeReadableBytes { value in
                            var request = fields
                            request.cache = cache
                            request.key = key
                            request.trace = trace
                            request.tags = tags
                            request.value = value
                            request.chunkedBytes = 0
                            body(request)
                        }
                    }
                }
            }
        }
    }
}
