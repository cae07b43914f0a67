/// Finds a stored property that has changed on its way through a codec, usually because `CodingKeys` or `init(from:)` omits it.
///
/// `==` is not enough, because it names no property, and a type may compare only its ID.
struct LostPropertySearch {
    /// Objects can refer to each other, so the search is bounded.
    private static let depthMax = 16
    private var remainingSteps = 1000

    /// Returns the path of the first property that differs, such as `lines.coupon`, or nil if there is none.
    static func path(from original: Any, to decoded: Any) -> String? {
        var search = LostPropertySearch()
        guard let names = search.difference(original, decoded, depth: 0), !names.isEmpty else { return nil }
        return names.joined(separator: ".")
    }

    /// Returns the names of the properties that lead to a difference, or nil if there is none.
    private mutating func difference(_ original: Any, _ decoded: Any, depth: Int) -> [String]? {
        remainingSteps -= 1
        guard depth < Self.depthMax, remainingSteps > 0 else { return nil }
        let before = Mirror(reflecting: original)
        let after = Mirror(reflecting: decoded)
        switch before.displayStyle {
        case .optional, .collection:
            guard before.children.count == after.children.count else { return [] }
            for (element, other) in zip(before.children, after.children) where remainingSteps > 0 {
                if let names = difference(element.value, other.value, depth: depth + 1) {
                    return names
                }
            }
            return nil
        case .struct where !TypeSchema.isOpaque(before.subjectType), .class where !TypeSchema.isOpaque(before.subjectType):
            return difference(inProperties: before.allChildren, after.allChildren, depth: depth + 1)
        default:
            // The descriptions are equal for a NaN, and for a date that has lost only some of its precision.
            return ValueEquality.areEqual(original, decoded) || "\(original)" == "\(decoded)" ? nil : []
        }
    }

    private mutating func difference(inProperties before: [Mirror.Child], _ after: [Mirror.Child], depth: Int) -> [String]? {
        for (property, other) in zip(before, after) {
            // The storage of a property wrapper or of a lazy property has state that is not meant to be encoded.
            guard let name = property.label, name == other.label, !name.hasPrefix("_"), !name.hasPrefix("$") else { continue }
            if let names = difference(property.value, other.value, depth: depth) {
                return [name] + names
            }
        }
        return nil
    }
}
