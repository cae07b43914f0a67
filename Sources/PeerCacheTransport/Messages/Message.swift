/// A request together with its cache, key and payload, ready to be sent.
package struct Message: Sendable {
    package let request: Request
    package let cache: [UInt8]
    /// The fingerprint of the cache's types. If it is zero, the receiver does not check the types.
    package let fingerprint: UInt32
    package let key: [UInt8]
    package let content: Content?
    package let body: [UInt8]

    package init(
        _ request: Request,
        cache: [UInt8] = [],
        fingerprint: UInt32 = 0,
        key: [UInt8] = [],
        content: Content? = nil,
        body: [UInt8] = []
    ) {
        self.request = request
        self.cache = cache
        self.fingerprint = fingerprint
        self.key = key
        self.content = content
        self.body = body
    }
}
