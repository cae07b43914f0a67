/// A sort key that compares runs of digits by their value, so that `redis-2` comes before `redis-10`.
struct NaturalOrder: Comparable {
    private let padded: String
    private let name: String

    init(_ name: String) {
        self.name = name
        padded = name.replacing(/[0-9]+/) { String(repeating: "0", count: max(0, 20 - $0.output.count)) + $0.output }
    }

    static func < (left: NaturalOrder, right: NaturalOrder) -> Bool {
        (left.padded, left.name) < (right.padded, right.name)
    }
}
