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
        if let first = first as? any ReflectedDictionary, let second = (second as? any ReflectedDictionary)?.erased {
            let first = first.erased
            return first.count == second.count
                && first.allSatisfy { key, value in second[key].map { compare(value, $0, depth: depth + 1) } ?? false }
        }
        let children = (left.allChildren, right.allChildren)
        return children.0.count == children.1.count
            && zip(children.0, children.1).allSatisfy { $0.label == $1.label && compare($0.value, $1.value, depth: depth + 1) }
    }
}

private protocol ReflectedDictionary {
    var erased: [AnyHashable: Any] { get }
}

extension Dictionary: ReflectedDictionary {
    fileprivate var erased: [AnyHashable: Any] { .init(map { (AnyHashable($0.key), $0.value) }) { first, _ in first } }
}

extension Equatable {
    fileprivate func isEqual(to other: Any) -> Bool {
        (other as? Self).map { $0 == self } ?? false
    }
}

extension Mirror {
    fileprivate var allChildren: [Child] { Array(children) + (superclassMirror?.allChildren ?? []) }
}
