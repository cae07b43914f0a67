internal import NIOCore

/// The members of a sorted set that a range command such as `ZRANGE` selects.
struct SortedRange: Sendable {
    /// One end of a score range. A leading `(` makes it exclusive.
    private struct Bound: Sendable {
        let score: Double
        let isExclusive: Bool

        init(_ text: String) throws(CommandError) {
            isExclusive = text.hasPrefix("(")
            let number = isExclusive ? String(text.dropFirst()) : text
            guard let score = Score.read(number) else {
                throw CommandError("ERR min or max is not a float")
            }
            self.score = score
        }

        func excludesAsMinimum(_ other: Double) -> Bool {
            isExclusive ? other <= score : other < score
        }

        func excludesAsMaximum(_ other: Double) -> Bool {
            isExclusive ? other >= score : other > score
        }
    }

    private var isReversed: Bool
    /// The score bounds, or nil if the range is by rank.
    private var scores: (low: Bound, high: Bound)?
    private var ranks: IndexRange?
    /// The arguments of `LIMIT`. As in Redis, a negative offset selects nothing, and a negative count sets no limit.
    private var offset = 0
    private var count = Int.max
    private(set) var includesScores = false

    init(_ arguments: Arguments) throws(CommandError) {
        let name = arguments.text(0).uppercased()
        isReversed = name.hasPrefix("ZREVRANGE")
        var isByScore = name.hasSuffix("BYSCORE") || name == "ZCOUNT"
        var index = 4
        while index < arguments.count {
            if arguments.has("WITHSCORES", at: index) {
                includesScores = true
            } else if arguments.has("LIMIT", at: index), index + 2 < arguments.count {
                guard let offset = arguments.integer(index + 1), let count = arguments.integer(index + 2) else { throw .notInteger }
                self.offset = offset < 0 ? .max : Int(offset)
                self.count = count < 0 ? .max : Int(count)
                index += 2
            } else if name == "ZRANGE", arguments.has("BYSCORE", at: index) {
                isByScore = true
            } else if name == "ZRANGE", arguments.has("REV", at: index) {
                isReversed = true
            } else {
                throw .syntax
            }
            index += 1
        }
        guard isByScore else {
            guard offset == 0, count == .max else {
                throw CommandError("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
            }
            ranks = try IndexRange(arguments)
            return
        }

        // A reversed range names its maximum first.
        let low = try Bound(arguments.text(isReversed ? 3 : 2))
        let high = try Bound(arguments.text(isReversed ? 2 : 3))
        scores = (low, high)
    }

    /// Returns the selected members in the requested order.
    func members(of set: HashValue) -> [HashValue.Field] {
        var found = set.fields.map { (field: $0, score: Score.of($0.value)) }
        if let scores {
            found.removeAll { scores.low.excludesAsMinimum($0.score) || scores.high.excludesAsMaximum($0.score) }
        }

        found.sort { lhs, rhs in
            guard lhs.score == rhs.score else { return lhs.score < rhs.score }
            return lhs.field.name.readableBytesView.lexicographicallyPrecedes(rhs.field.name.readableBytesView)
        }
        if isReversed {
            found.reverse()
        }
        if let ranks {
            found = Array(found[ranks.of(found.count)])
        }
        return found.dropFirst(offset).prefix(count).map(\.field)
    }
}
