internal import PeerCacheCore
internal import PeerCacheProtocol

/// A copy of an ``IncomingMessage`` that can be answered later.
// This is safe because `message` is immutable, and its dangling pointers are replaced before anything reads them.
package struct DeferredMessage: @unchecked Sendable {
    private let message: IncomingMessage
    private let key: [UInt8]
    private let value: [UInt8]
    private let tags: [UInt8]

    package init(_ message: IncomingMessage) {
        self.message = message
        key = Array(message.key)
        value = Array(message.body)
        tags = Array(message.wire.tags)
    }

    /// Calls `body` with the copied message. The cache name was not copied, so it is empty.
    package func withMessage(_ body: (IncomingMessage) -> Void) {
        key.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                tags.withUnsafeBytes { tags in
                    var copy = message
                    copy.wire.key = key
                    copy.wire.value = value
                    copy.wire.tags = tags
                    copy.wire.cache = .empty
                    copy.wire.trace = .empty
                    body(copy)
                }
            }
        }
    }
}
