/// A stored property of a structure, class or tuple.
///
/// `Mirror` lists properties only for a value, and a nil or an empty array hides its type. This file therefore calls the functions of the
/// Swift runtime with which the standard library lists the properties of a type. They are part of the runtime's stable ABI.
struct StoredProperty {
    let name: String
    let type: Any.Type

    /// The kinds of type metadata that have properties. The runtime crashes if it is asked for the properties of an existential.
    private enum MetadataKind: UInt {
        case `class` = 0
        case structure = 0x200
        case tuple = 0x301
    }

    /// Returns the properties that a type declares, without inherited ones, or nil if it is not a structure, class or tuple.
    static func all(in type: Any.Type) -> [StoredProperty]? {
        guard MetadataKind(rawValue: metadataKind(of: type)) != nil else { return nil }
        let inheritedCount = superclass(of: type).map { propertyCount(of: $0) } ?? 0
        let indices = (0..<propertyCount(of: type)).dropFirst(inheritedCount)
        return indices.map { StoredProperty(at: $0, in: type) }
    }

    static func superclass(of type: Any.Type) -> Any.Type? {
        guard let subclass = type as? AnyClass else { return nil }
        return _getSuperclass(subclass)
    }

    private init(at index: Int, in owner: Any.Type) {
        var metadata = PropertyMetadata()
        type = propertyType(of: owner, at: index, metadata: &metadata)
        name = metadata.name.map { String(cString: $0) } ?? ""
        metadata.freeName?(metadata.name)
    }
}

/// This has the layout of the runtime's `_FieldReflectionMetadata`.
private struct PropertyMetadata {
    var name: UnsafePointer<CChar>?
    var freeName: (@convention(c) (UnsafePointer<CChar>?) -> Void)?
    var isStrong = false
    var isVariable = false
}

@_silgen_name("swift_getMetadataKind")
private func metadataKind(of type: Any.Type) -> UInt

/// The count includes the inherited properties, which come first.
@_silgen_name("swift_reflectionMirror_recursiveCount")
private func propertyCount(of type: Any.Type) -> Int

@_silgen_name("swift_reflectionMirror_recursiveChildMetadata")
private func propertyType(of type: Any.Type, at index: Int, metadata: UnsafeMutablePointer<PropertyMetadata>) -> Any.Type
