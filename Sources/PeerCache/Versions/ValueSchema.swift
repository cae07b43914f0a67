internal import PeerCacheEngine

/// Computes a fingerprint of a value's stored properties, including nested ones.
///
/// Suppose that a deploy adds an optional property. New instances can still decode values from old instances, but the property is nil. To
/// detect this, the instance that loads an ``Everywhere`` value sends a fingerprint with it, and the receiver computes its own. Both use
/// the decoded value, so the fingerprints differ only if the two instances define the type differently.
///
/// A cache's instances see different values, so they compare the fingerprint of each type instead (``FieldWatch``).
///
/// Instances that run different versions of PeerCache compare their fingerprints, so the result for a given value must never change.
struct ValueSchema {
    /// How much a visit has revealed about a value's type.
    private enum Coverage {
        /// Other values of the type cannot reveal any further properties.
        case exhausted
        /// Other values of the type may reveal further properties, for example because this one had a nil property or an empty array.
        case partial
    }

    /// The hashes of the properties seen so far, each in the form "Type.property".
    private var properties: Set<UInt64> = []
    /// The same properties, by their types.
    private var definitions: [TypeFields] = []
    /// The types whose properties, including nested ones, have all been seen. Skipping further values of them keeps large arrays cheap.
    private var exhaustedTypes: Set<ObjectIdentifier> = []
    /// The types whose properties are in `properties`.
    private var recordedTypes: Set<ObjectIdentifier> = []
    /// The visited objects. They are retained so that their addresses are not reused. A mirror may create objects that are only temporary.
    private var objects: [ObjectIdentifier: AnyObject] = [:]

    /// Properties that are nested more deeply than this are ignored, which bounds the recursion.
    private static let depthMax = 64
    /// Foundation's types are skipped, because their internal properties are not encoded and differ between toolchains.
    private static let opaqueModules: [Substring] = ["Foundation", "FoundationEssentials"]

    /// Returns zero if the value has no properties, as for a number or a dictionary of strings.
    static func fingerprint(of value: Any) -> UInt64 {
        var schema = ValueSchema()
        schema.visit(value, depth: 0)
        return schema.properties.reduce(0, &+)
    }

    /// Returns the definitions of the structures and classes in a value.
    static func definitions(in value: Any) -> [TypeFields] {
        var schema = ValueSchema()
        schema.visit(value, depth: 0)
        return schema.definitions
    }

    /// Records a value's properties, including nested ones.
    @discardableResult
    private mutating func visit(_ value: Any, depth: Int) -> Coverage {
        let type = ObjectIdentifier(Swift.type(of: value))
        if exhaustedTypes.contains(type) {
            return .exhausted
        }
        guard depth < Self.depthMax else { return .partial }

        let mirror = Mirror(reflecting: value)
        let coverage: Coverage
        switch mirror.displayStyle {
        case .optional, .collection, .set, .dictionary:
            coverage = visitElements(of: mirror, depth: depth)
        case .enum:
            visitChildren(of: mirror, depth: depth)
            // Other cases of the enum may have other associated values. Only an enum with raw values is known to have none.
            coverage = value is any RawRepresentable ? .exhausted : .partial
        case .class:
            visitObject(value as AnyObject, mirror: mirror, depth: depth)
            // Keep visiting objects of this type, because they may belong to a subclass.
            coverage = .partial
        default:
            coverage = visitProperties(of: mirror, depth: depth)
        }
        if coverage == .exhausted {
            exhaustedTypes.insert(type)
        }
        return coverage
    }

    /// Visits a container's elements until one of them exhausts its type. An empty container reveals nothing about its elements.
    private mutating func visitElements(of mirror: Mirror, depth: Int) -> Coverage {
        for element in mirror.children {
            let coverage = visit(element.value, depth: depth + 1)
            if coverage == .exhausted {
                return .exhausted
            }
        }
        return .partial
    }

    /// Visits an object's own and inherited properties. Each object is visited only once, because references can form cycles.
    private mutating func visitObject(_ object: AnyObject, mirror: Mirror, depth: Int) {
        let isFirstVisit = objects.updateValue(object, forKey: ObjectIdentifier(object)) == nil
        guard isFirstVisit else { return }
        for level in sequence(first: mirror, next: \.superclassMirror) {
            visitProperties(of: level, depth: depth)
        }
    }

    /// Records the names of a type's properties if the type is new, and visits their values.
    @discardableResult
    private mutating func visitProperties(of mirror: Mirror, depth: Int) -> Coverage {
        let isNewType = recordedTypes.insert(ObjectIdentifier(mirror.subjectType)).inserted
        if isNewType {
            guard !Self.isOpaque(mirror.subjectType) else { return .exhausted }
            recordPropertyNames(of: mirror)
        }
        return visitChildren(of: mirror, depth: depth)
    }

    /// Visits every child. The parent's type is exhausted only if the types of all children are.
    @discardableResult
    private mutating func visitChildren(of mirror: Mirror, depth: Int) -> Coverage {
        var coverage = Coverage.exhausted
        for child in mirror.children {
            let childCoverage = visit(child.value, depth: depth + 1)
            if childCoverage == .partial {
                coverage = .partial
            }
        }
        return coverage
    }

    private mutating func recordPropertyNames(of mirror: Mirror) {
        let labels = mirror.children.compactMap(\.label)
        let isDictionaryElement = mirror.displayStyle == .tuple && labels == ["key", "value"]
        guard !isDictionaryElement else { return }
        for label in labels {
            properties.insert(publicHash("\(mirror.subjectType).\(label)"))
        }
        let name = TypeName.qualified(mirror.subjectType)
        // A buffer's properties change with SwiftNIO, and are not encoded.
        guard mirror.displayStyle == .struct || mirror.displayStyle == .class, !name.hasPrefix("NIOCore.") else { return }
        definitions.append(TypeFields(type: publicHash(name), properties: publicHash(labels.sorted().joined(separator: ","))))
    }

    /// Whether the type belongs to one of the `opaqueModules`.
    private static func isOpaque(_ type: Any.Type) -> Bool {
        let module = String(reflecting: type).prefix { $0 != "." }
        return opaqueModules.contains(module)
    }
}
