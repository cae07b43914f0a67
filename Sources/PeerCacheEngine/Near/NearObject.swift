/// The base class of near-cache entries. It holds the state that does not depend on the value's type.
@usableFromInline
package class NearObject: @unchecked Sendable {  // unchecked: it is immutable, and so is its only subclass
    package final let tags: NearTags?

    init(tags: NearTags?) {
        self.tags = tags
    }
}

/// A near-cache entry. It holds the decoded value, or the encoded bytes if each reader must get its own object.
@usableFromInline
package final class NearBox<Value: Sendable>: NearObject, @unchecked Sendable {  // unchecked: it is immutable
    @usableFromInline package let value: Value

    package init(_ value: Value, tags: NearTags? = nil) {
        self.value = value
        super.init(tags: tags)
    }
}
