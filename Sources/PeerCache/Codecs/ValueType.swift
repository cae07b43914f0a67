internal import NIOCore
internal import PeerCacheCore

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Detects values and messages that have reference semantics. With such a value, one reader could mutate what other readers share.
package enum ValueType {
    /// Common types that use references internally, but whose copies are independent.
    private static let copyOnWriteTypes: [Any.Type] = [
        String.self, Data.self, URL.self, ByteBuffer.self, Character.self, Substring.self, Locale.self, TimeZone.self, Calendar.self,
        DateComponents.self,
    ]
    /// An existential is at least one word larger than this.
    private static let smallPropertyBytesMax = MemoryLayout<Any>.size - MemoryLayout<Int>.size
    /// The results of ``hasPlainType(_:)`` by type. Used only for lookups.
    private static let plainTypes = Lock<[ObjectIdentifier: Bool]>([:])

    /// Returns whether a value certainly contains no object, at any depth. Anything that reflection cannot examine counts as an object.
    package static func isShareable(_ value: Any) -> Bool {
        isPlain(value) || containsNoObject(value)
    }

    /// Like ``hasPlainType(_:)``, but examines each type only once, because reflection takes almost as long as decoding.
    private static func isPlain(_ value: Any) -> Bool {
        let id = ObjectIdentifier(type(of: value))
        if let isPlain = plainTypes.withLock({ $0[id] }) {
            return isPlain
        }
        let isPlain = hasPlainType(value)
        plainTypes.withLock { $0[id] = isPlain }
        return isPlain
    }

    /// Returns whether the value is a structure whose declared property types rule out objects.
    ///
    /// A mirror shows what an existential contains, not the property's type. An existential takes more room than a small value though, so
    /// the structure has none if it is exactly as large as its properties' values. `any Error` is the exception, because it is a pointer.
    private static func hasPlainType(_ value: Any) -> Bool {
        let type = type(of: value)
        guard !isAlwaysShareable(type) else { return true }
        let mirror = Mirror(reflecting: value)
        guard mirror.displayStyle == .struct, !(type is any CustomReflectable.Type) else { return false }

        var size = 0
        for (_, property) in mirror.children {
            let propertyType = Swift.type(of: property)
            let layout = layout(of: propertyType)
            let isSmall = layout.size <= smallPropertyBytesMax && layout.alignment <= MemoryLayout<Any>.alignment
            guard isSmall, !(propertyType is any Error.Type), hasPlainType(property) else { return false }
            let padding = (layout.alignment - size % layout.alignment) % layout.alignment
            size += padding + layout.size
        }
        return size == layout(of: type).size
    }

    private static func layout<Value>(of type: Value.Type) -> (size: Int, alignment: Int) {
        (MemoryLayout<Value>.size, MemoryLayout<Value>.alignment)
    }

    private static func containsNoObject(_ value: Any) -> Bool {
        var pending = [value]
        while let value = pending.popLast() {
            guard !isPlain(value) else { continue }
            let type = type(of: value)
            // The elements' types may have turned out to be plain since the container's was examined.
            guard !isAlwaysShareable(type) else { continue }

            let mirror = Mirror(reflecting: value)
            guard showsAllContents(mirror, of: type) else { return false }
            pending += mirror.children.map(\.value)
        }
        return true
    }

    /// Returns false for an object. A custom mirror may also omit properties, but that of a collection lists the elements.
    private static func showsAllContents(_ mirror: Mirror, of type: Any.Type) -> Bool {
        switch mirror.displayStyle {
        case .struct, .enum, .tuple:
            !(type is any CustomReflectable.Type)
        case .optional, .collection, .set, .dictionary:
            !(type is AnyObject.Type)
        default:
            false
        }
    }

    /// Returns whether the type alone rules out objects, so that its values need not be examined.
    private static func isAlwaysShareable(_ type: Any.Type) -> Bool {
        if hasNoReferences(type) || copyOnWriteTypes.contains(where: { $0 == type }) {
            return true
        }
        if plainTypes.withLock({ $0[ObjectIdentifier(type)] }) == true {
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
