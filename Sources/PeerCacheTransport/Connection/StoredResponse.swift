package import PeerCacheProtocol

/// A copy of a response's header, which `ValueAssembly` keeps while the value arrives in chunks.
package struct StoredResponse {
    private let tags: [UInt8]
    /// The response's other fields. The buffer pointers are cleared, because they would outlive the memory that they point to.
    private let fields: WireResponse

    package init(_ response: WireResponse) {
        tags = Array(response.tags)
        var fields = response
        fields.value = .empty
        fields.message = .empty
        fields.tags = .empty
        self.fields = fields
    }

    /// Calls `body` with the reconstructed response, which has no value. The response's pointers are valid only during the call.
    func withResponse(_ body: (WireResponse) -> Void) {
        tags.withUnsafeBytes { tags in
            var response = fields
            response.tags = tags
            body(response)
        }
    }
}
