internal import PeerCacheEngine

/// Finds the definitions of the structures and classes in a value, including those that ``TypeSchema`` cannot reach from its type.
struct ValueSchema {
    /// How much a visit has revealed about a value's type.
    private enum Coverage {
        /// Other values of the type cannot reveal any further properties.
        case exhausted
        /// Other values of the type may reveal further properties, for example because this one had a nil property or an empty array.
        case partial
    }

    private var definitions: [TypeFields] = []
    /// The types whose properties, including nested ones, have all been seen. Skipping further values of them keeps large arrays cheap.
    private var exhaustedTypes: Set<ObjectIdentifier> = []
    /// The types whose properties have been recorded.
    private var recordedTypes: Set<ObjectIdentifier> = []
    /// The visited objects. They are retained so that their addresses are not reused. A mirror may create objects that are only temporary.
    private var objects: [ObjectIdentifier: AnyObject] = [:]

    /// Properties that are nested more deeply than this are ignored, which bounds the recursion.
    private static let depthMax = 64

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
            guard !TypeSchema.isOpaque(mirror.subjectType) else { return .exhausted }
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
        guard mirror.displayStyle == .struct || mirror.displayStyle == .class else { return }
        definitions.append(TypeFields(of: mirror.subjectType, propertyNames: mirror.children.compactMap(\.label)))
    }
}
