/// An encoded key and its hash, which is computed with the cache's secret. The hash determines which peers store the key.
@usableFromInline
package struct HashedKey: Sendable {
    @usableFromInline package let bytes: [UInt8]
    @usableFromInline package let hash: UInt64

    package init(bytes: [UInt8], hash: UInt64) {
        self.bytes = bytes
        self.hash = hash
    }

    package var slot: Slot { Slot(hash: hash) }

    @inlinable
    package func withView<Result>(_ body: (KeyView) throws -> Result) rethrows -> Result {
        try bytes.withUnsafeBytes { try body(KeyView(bytes: $0, hash: hash)) }
    }
}

/// A `HashedKey` that borrows its bytes, for example from a request's frame.
@usableFromInline
package struct KeyView {
    package let bytes: UnsafeRawBufferPointer
    package let hash: UInt64

    @usableFromInline
    package init(bytes: UnsafeRawBufferPointer, hash: UInt64) {
        self.bytes = bytes
        self.hash = hash
    }
}
