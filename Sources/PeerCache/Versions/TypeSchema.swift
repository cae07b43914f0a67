internal import PeerCacheEngine

/// The names of the stored properties in a value type, including nested ones.
///
/// Suppose that a deploy adds an optional property. New instances can still decode the values of old instances, but the property is nil.
/// Instances compare their schemas to detect this. The payloads of enums cannot be reached from a type, and are left to ``ValueSchema``.
///
/// Instances that run different versions of PeerCache compare their schemas, so the result for a given type must never change.
struct TypeSchema: Sendable {
    /// The definition of each structure and class.
    private(set) var definitions: [TypeFields] = []
    /// A hash of all definitions, or zero if there are no properties. It leaves out the types' names, so a nested type may be renamed.
    private(set) var digest: UInt64 = 0

    /// A generic type can name ever new types, so the search is bounded.
    private static let typesMax = 4096
    private static let depthMax = 64
    /// The internal properties of these modules' types are not encoded, and differ between toolchains.
    private static let opaqueModules: [Substring] = ["Swift", "Foundation", "FoundationEssentials", "NIOCore"]
    /// An application may register a cache for every request. Used only for lookups.
    private static let known = Lock<[ObjectIdentifier: TypeSchema]>([:])

    static func of(_ type: Any.Type) -> TypeSchema {
        let id = ObjectIdentifier(type)
        if let schema = known.withLock({ $0[id] }) {
            return schema
        }
        let schema = TypeSchema(type)
        known.withLock { $0[id] = schema }
        return schema
    }

    /// Whether the type belongs to one of the `opaqueModules`.
    static func isOpaque(_ type: Any.Type) -> Bool {
        let module = String(reflecting: type).prefix { $0 != "." }
        return opaqueModules.contains(module)
    }

    private init(_ root: Any.Type) {
        var level = [root]
        var visited: Set<ObjectIdentifier> = []
        for _ in 0..<Self.depthMax {
            var nextLevel: [Any.Type] = []
            for type in level where visited.count < Self.typesMax && visited.insert(ObjectIdentifier(type)).inserted {
                nextLevel += visit(type)
            }
            level = nextLevel
        }
    }

    /// Records a type's properties, and returns the types that it contains.
    private mutating func visit(_ type: Any.Type) -> [Any.Type] {
        var contained = Self.elements(of: type)
        guard !Self.isOpaque(type), let properties = StoredProperty.all(in: type) else { return contained }
        record(properties, of: type)
        contained += properties.map(\.type)
        if let superclass = StoredProperty.superclass(of: type) {
            contained.append(superclass)
        }
        return contained
    }

    private mutating func record(_ properties: [StoredProperty], of type: Any.Type) {
        let isTuple = String(reflecting: type).hasPrefix("(")
        guard !isTuple, !properties.isEmpty else { return }
        let definition = TypeFields(of: type, propertyNames: properties.map(\.name))
        digest &+= definition.properties
        // A peer that examines a value of such a type sees the custom mirror's names, which would look like another definition.
        if !(type is any CustomReflectable.Type) {
            definitions.append(definition)
        }
    }

    /// Returns the type that an optional or a sequence contains. The element of a dictionary is a tuple of its key and its value.
    private static func elements(of type: Any.Type) -> [Any.Type] {
        if let optional = type as? any OptionalType.Type {
            return [optional.wrappedType]
        }
        guard let sequence = type as? any Sequence.Type else { return [] }
        return [element(of: sequence)]
    }

    private static func element<Container: Sequence>(of _: Container.Type) -> Any.Type {
        Container.Element.self
    }
}

extension TypeFields {
    init(of type: Any.Type, propertyNames: [String]) {
        self.init(type: publicHash(TypeName.qualified(type)), properties: publicHash(propertyNames.sorted().joined(separator: ",")))
    }
}

private protocol OptionalType {
    static var wrappedType: Any.Type { get }
}

extension Optional: OptionalType {
    fileprivate static var wrappedType: Any.Type { Wrapped.self }
}
