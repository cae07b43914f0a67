extension Array where Element: Equatable {
    /// Replaces up to `limit` occurrences of `old`, and returns their positions.
    mutating func replaceMatches(of old: Element, with new: Element, limit: Int = .max) -> [Int] {
        var positions: [Int] = []
        for position in indices where positions.count < limit && self[position] == old {
            self[position] = new
            positions.append(position)
        }
        return positions
    }
}
