/// The inclusive start and stop indices that follow the key in commands such as `LRANGE`. Negative indices count from the end.
struct IndexRange: Sendable {
    private let first: Int64
    private let last: Int64

    init(_ arguments: Arguments) throws(CommandError) {
        guard let first = arguments.integer(2), let last = arguments.integer(3) else { throw .notInteger }
        self.first = first
        self.last = last
    }

    /// Returns the selected positions in a collection of `count` elements.
    func of(_ count: Int) -> Range<Int> {
        let start = Self.position(of: first, count: count)
        let endsBeforeFirstElement = last < -Int64(count)
        guard !endsBeforeFirstElement else { return start..<start }

        let end = min(count, Self.position(of: last, count: count) + 1)
        return start..<max(start, end)
    }

    /// Resolves a negative index, and clamps the result to `0...count`.
    private static func position(of index: Int64, count: Int) -> Int {
        let count = Int64(count)
        let resolved = index < 0 ? count + index : index
        return Int(max(0, min(count, resolved)))
    }
}
