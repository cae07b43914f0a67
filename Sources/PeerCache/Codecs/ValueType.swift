internal import NIOCore

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Detects values and messages that have reference semantics. With such a value, one reader could mutate what other readers share.
package enum ValueType {
    /// Common types that use references internally, but whose copies are independent.
    private static let copyOnWriteTypes: [Any.Type] = [String.self, Data.self, URL.self, ByteBuffer.self]

    /// Returns whether a type is a class or actor, or an optional or collection of such objects. Returns false for a structure that
    /// contains references, because even `String` and `Data` contain references.
    static func hasObjects(_ type: Any.Type) -> Bool {
        if type is AnyObject.Type {
            return true
        }
        guard let container = type as? any Container.Type else { return false }
        return container.elements.contains(where: hasObjects)
    }

    /// Returns whether a value certainly contains no object, at any depth. Anything that reflection cannot examine counts as an object.
    package static func isShareable(_ value: Any) -> Bool {
        var pending = [value]
        while let value = pending.popLast() {
            let type = type(of: value)
            guard !isAlwaysShareable(type) else { continue }

            // A custom mirror may omit properties.
            let isContainer = type is any Container.Type
            guard isContainer || !(type is any CustomReflectable.Type) else { return false }

            let mirror = Mirror(reflecting: value)
            guard isContainer || [.struct, .enum, .tuple].contains(mirror.displayStyle) else { return false }
            pending += mirror.children.map(\.value)
        }
        return true
    }

    /// Returns whether the type alone rules out objects, so that its values need not be examined.
    private static func isAlwaysShareable(_ type: Any.Type) -> Bool {
        if hasNoReferences(type) || copyOnWriteTypes.contains(where: { $0 == type }) {
            return true
        }
        guard let container = type as? any Container.Type else { return false }
        return container.elements.allSatisfy(isAlwaysShareable)
    }

    private static func hasNoReferences<Value>(_ type: Value.Type) -> Bool {
        // A conformance to `BitwiseCopyable` cannot be tested at run time.
        _isPOD(type)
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
