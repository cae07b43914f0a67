/// Detects cached types that have reference semantics. With such a type, one reader could mutate a value that other readers share.
enum ValueType {
    /// Returns whether a type is a class or actor, or an optional or collection of such objects. Returns false for a structure that
    /// contains references, because even `String` and `Data` contain references.
    static func hasObjects(_ type: Any.Type) -> Bool {
        if type is AnyObject.Type {
            return true
        }
        guard let container = type as? any Container.Type else { return false }
        return container.elements.contains(where: hasObjects)
    }

    fileprivate protocol Container {
        static var elements: [Any.Type] { get }
    }
}

extension Optional: ValueType.Container {
    fileprivate static var elements: [Any.Type] { [Wrapped.self] }
}
extension Array: ValueType.Container {
    fileprivate static var elements: [Any.Type] { [Element.self] }
}
extension ContiguousArray: ValueType.Container {
    fileprivate static var elements: [Any.Type] { [Element.self] }
}
extension Set: ValueType.Container {
    fileprivate static var elements: [Any.Type] { [Element.self] }
}
extension Dictionary: ValueType.Container {
    fileprivate static var elements: [Any.Type] { [Key.self, Value.self] }
}
