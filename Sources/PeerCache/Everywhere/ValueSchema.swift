internal import PeerCacheEngine

/// Computes a fingerprint of the stored properties in a value, at any depth.
///
/// If a deploy adds an optional property, the new version decodes the old version's values without an error, and the property is nil.
/// The encoded bytes do not show that, so the instance that loads an ``Everywhere`` value sends this fingerprint with it. Both sides
/// compute it from the decoded bytes, so it differs only if their types do.
struct ValueSchema {
    /// The hashes of the properties seen so far, each in the form "Type.property".
    private var properties: Set<UInt64> = []
    /// Types for which another value cannot reveal more properties. Skipping them keeps the cost low for large collections.
    private var exhaustedTypes: Set<ObjectIdentifier> = []
    /// The types whose properties are in `properties`.
    private var recordedTypes: Set<ObjectIdentifier> = []
    /// The visited objects. They are retained because a mirror may create temporary objects, whose addresses would be reused.
    private var objects: [ObjectIdentifier: AnyObject] = [:]

    private static let depthMax = 64

    /// Returns zero if the value has no properties, as for a number or a dictionary of strings.
    static func fingerprint(of value: Any) -> UInt64 {
        var schema = ValueSchema()
        _ = schema.visit(value, depth: 0)
        return schema.properties.reduce(0, &+)
    }

    /// Records a value's properties, and returns whether all properties that a value of its type can contain have been seen.
    private mutating func visit(_ value: Any, depth: Int) -> Bool {
        let type = ObjectIdentifier(Swift.type(of: value))
        if exhaustedTypes.contains(type) { return true }
        guard depth < Self.depthMax else { return false }
        let mirror = Mirror(reflecting: value)
        let isExhausted: Bool
        switch mirror.displayStyle {
        case .optional, .collection, .set, .dictionary:
            isExhausted = mirror.children.contains { visit($0.value, depth: depth + 1) }
        case .enum:
            // Other cases may have other associated values, unless the enum has raw values.
            for child in mirror.children { _ = visit(child.value, depth: depth + 1) }
            isExhausted = value is any RawRepresentable
        case .class:
            let object = value as AnyObject
            guard objects.updateValue(object, forKey: ObjectIdentifier(object)) == nil else { return false }
            for level in sequence(first: mirror, next: \.superclassMirror) { _ = visitProperties(of: level, depth: depth) }
            isExhausted = false  // Another object may be of a subclass.
        default: isExhausted = visitProperties(of: mirror, depth: depth)
        }
        if isExhausted { exhaustedTypes.insert(type) }
        return isExhausted
    }

    private mutating func visitProperties(of mirror: Mirror, depth: Int) -> Bool {
        if recordedTypes.insert(ObjectIdentifier(mirror.subjectType)).inserted {
            // The internals of Foundation's types are not encoded, and they differ between toolchains.
            let module = String(reflecting: mirror.subjectType).prefix { $0 != "." }
            if module == "Foundation" || module == "FoundationEssentials" { return true }
            let labels = mirror.children.compactMap(\.label)
            let isDictionaryElement = mirror.displayStyle == .tuple && labels == ["key", "value"]
            if !isDictionaryElement { properties.formUnion(labels.map { publicHash("\(mirror.subjectType).\($0)") }) }
        }
        return mirror.children.reduce(true) { visit($1.value, depth: depth + 1) && $0 }
    }
}
