/// The base class of near-cache entries. It holds the state that does not depend on the value's type.
@usableFromInline
package class NearObject: @unchecked Sendable {  // unchecked: it is immutable, and so are its subclasses
    package final let tags: NearTags?
    /// Whether this is an ``EncodedNearBox``. Every hit asks, and comparing the types would take longer.
    @usableFromInline package final let isEncoded: Bool

    init(tags: NearTags?, isEncoded: Bool) {
        self.tags = tags
        self.isEncoded = isEncoded
    }
}

/// A near-cache entry. It holds a decoded value that all readers share.
@usableFromInline
package final class NearBox<Value: Sendable>: NearObject, @unchecked Sendable {  // unchecked: it is immutable
    @usableFromInline package let value: Value

    package init(_ value: Value, tags: NearTags? = nil) {
        self.value = value
        super.init(tags: tags, isEncoded: false)
    }
}

/// A near-cache entry for a value that contains objects. Each reader decodes its own copy, so that it cannot mutate another reader's.
@usableFromInline
package final class EncodedNearBox: NearObject, @unchecked Sendable {  // unchecked: it is immutable
    package let bytes: ByteBuffer

    package init(_ bytes: ByteBuffer, tags: NearTags?) {
        self.bytes = bytes
        super.init(tags: tags, isEncoded: true)
    }
}
