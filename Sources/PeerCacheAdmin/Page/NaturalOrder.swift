/// A sort key that compares runs of digits by their value, so that `redis-2` comes before `redis-10`.
struct NaturalOrder: Comparable {
    /// Each run of digits is padded with zeros to this length, which is enough for any 64-bit number.
    private static let paddedDigits = 20

    private let padded: String
    private let name: String

    init(_ name: String) {
        self.name = name
        padded = name.replacing(/[0-9]+/) { match in
            let missingDigits = max(0, Self.paddedDigits - match.output.count)
            return String(repeating: "0", count: missingDigits) + match.output
        }
    }

    static func < (left: NaturalOrder, right: NaturalOrder) -> Bool {
        (left.padded, left.name) < (right.padded, right.name)
    }
}

extension Sequence {
    /// Sorts the elements by name in ``NaturalOrder``. Each sort key is computed only once, because that runs a regular expression.
    func sorted(naturallyBy name: (Element) -> String) -> [Element] {
        let keyed = map { (key: NaturalOrder(name($0)), element: $0) }
        return keyed.sorted { $0.key < $1.key }.map(\.element)
    }
}
