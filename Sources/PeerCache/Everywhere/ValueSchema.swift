internal import PeerCacheEngine

/// Computes a fingerprint of a value's stored properties, including nested ones.
///
/// Suppose that a deploy adds an optional property. New instances can still decode values from old instances, but the property is nil. To
/// detect this, the instance that loads an ``Everywhere`` value sends a fingerprint with it, and the receiver computes its own. Both use
/// the decoded value, so the fingerprints differ only if the two instances define the type differently.
struct ValueSchema {
    /// The hashes of the properties seen so far, each in the form "Type.property".
    private var properties: Set<UInt64> = []
    /// The types whose properties, including nested ones, have all been seen. Skipping further values of them keeps large arrays cheap.
    private var exhaustedTypes: Set<ObjectIdentifier> = []
    /// The types whose properties are in `properties`.
    private var recordedTypes: Set<ObjectIdentifier> = []
    /// The visited objects. They are retained so that their addresses are not reused. A mirror may create objects that are only temporary.
    private var objects: [ObjectIdentifier: AnyObject] = [:]

    private static let depthMax = 64

    /// Returns zero if the value has no properties, as for a number or a dictionary of strings.
    static func fingerprint(of value: Any) -> UInt64 {
        var schema = ValueSchema()
        _ = schema.visit(value, depth: 0)
        return schema.properties.reduce(0, &+)
    }

    /// Records a value's properties. Returns true if other values of the same type cannot reveal any further properties.
    private mutating func visit(_ value: Any, depth: Int) -> Bool {
        let type = ObjectIdentifier(Swift.type(of: value))
        if exhaustedTypes.contains(type) {
            return true
        }
        guard depth < Self.depthMax else { return false }
        let mirror = Mirror(reflecting: value)
        let isExhausted: Bool
        switch mirror.displayStyle {
        case .optional, .collection, .set, .dictionary:
            isExhausted = mirror.children.contains { visit($0.value, depth: depth + 1) }
        case .enum:
            // Other cases of the enum may have other associated values. Only an enum with raw values is known to have none.
            for child in mirror.children {
                _ = visit(child.value, depth: depth + 1)
            }
            isExhausted = value is any RawRepresentable
        case .class:
            let object = value as AnyObject
            let isFirstVisit = objects.updateValue(object, forKey: ObjectIdentifier(object)) == nil
            guard isFirstVisit else { return false }
            for level in sequence(first: mirror, next: \.superclassMirror) {
                _ = visitProperties(of: level, depth: depth)
            }
            isExhausted = false  // Keep visiting objects of this type, because they may belong to a subclass.
        default:
            isExhausted = visitProperties(of: mirror, depth: depth)
        }
        if isExhausted {
            exhaustedTypes.insert(type)
        }
        return isExhausted
    }

    private mutating func visitProperties(of mirror: Mirror, depth: Int) -> Bool {
        let isNewType = recordedTypes.insert(ObjectIdentifier(mirror.subjectType)).inserted
        if isNewType {
            // Skip Foundation's types, because their internal properties are not encoded and differ between toolchains.
            let module = String(reflecting: mirror.subjectType).prefix { $0 != "." }
            if module == "Foundation" || module == "FoundationEssentials" {
                return true
            }
            let labels = mirror.children.compactMap(\.label)
            let isDictionaryElement = mirror.displayStyle == .tuple && labels == ["key", "value"]
            if !isDictionaryElement {
                properties.formUnion(labels.map { publicHash("\(mirror.subjectType).\($0)") })
            }
        }

        var isExhausted = true
        for child in mirror.children {
            let isChildExhausted = visit(child.value, depth: depth + 1)
            isExhausted = isExhausted && isChildExhausted
        }
        return isExhausted
    }
}
