/// Decides whether two decoded values are equal, for audits. Their encodings cannot be compared, because equal sets and dictionaries can
/// encode their elements in different orders.
///
/// A value that is `Equatable` is compared with `==`. Any other value is compared property by property, using reflection.
struct ValueEquality {
    /// Objects can refer to each other, so the comparison is bounded. Parts beyond the bounds count as equal, to avoid false reports.
    private static let depthMax = 64
    private var remainingSteps = 1_000_000

    static func areEqual(_ first: Any, _ second: Any) -> Bool {
        var comparison = ValueEquality()
        return comparison.compare(first, second, depth: 0)
    }

    private mutating func compare(_ first: Any, _ second: Any, depth: Int) -> Bool {
        remainingSteps -= 1
        guard depth < Self.depthMax, remainingSteps > 0 else { return true }
        guard type(of: first) == type(of: second) else { return false }
        // Check the type instead of casting the value, because a cast would unwrap optionals.
        if type(of: first) is any Equatable.Type, let first = first as? any Equatable {
            return first.isEqual(to: second)
        }
        let left = Mirror(reflecting: first)
        let right = Mirror(reflecting: second)
        if left.displayStyle == .enum, left.children.isEmpty {
            return right.children.isEmpty && "\(first)" == "\(second)"
        }
        if let first = first as? any ReflectedDictionary, let second = second as? any ReflectedDictionary {
            return compareEntries(first.erased, second.erased, depth: depth + 1)
        }
        return compareChildren(left.allChildren, right.allChildren, depth: depth + 1)
    }

    private mutating func compareEntries(_ first: [AnyHashable: Any], _ second: [AnyHashable: Any], depth: Int) -> Bool {
        guard first.count == second.count else { return false }
        for (key, value) in first {
            guard let other = second[key], compare(value, other, depth: depth) else { return false }
        }
        return true
    }

    private mutating func compareChildren(_ first: [Mirror.Child], _ second: [Mirror.Child], depth: Int) -> Bool {
        guard first.count == second.count else { return false }
        for (child, other) in zip(first, second) {
            guard child.label == other.label, compare(child.value, other.value, depth: depth) else { return false }
        }
        return true
    }
}

private protocol ReflectedDictionary {
    var erased: [AnyHashable: Any] { get }
}

extension Dictionary: ReflectedDictionary {
    fileprivate var erased: [AnyHashable: Any] {
        let entries: [(AnyHashable, Any)] = map { key, value in (AnyHashable(key), value) }
        return [AnyHashable: Any](entries) { first, _ in first }
    }
}

extension Equatable {
    fileprivate func isEqual(to other: Any) -> Bool {
        guard let other = other as? Self else { return false }
        return other == self
    }
}

extension Mirror {
    var allChildren: [Child] { Array(children) + (superclassMirror?.allChildren ?? []) }
}
