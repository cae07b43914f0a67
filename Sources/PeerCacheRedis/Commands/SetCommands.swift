internal import NIOCore

/// The commands for sets and sorted sets, as needed by cache tags, locks and rate limiters. Both types are stored like hashes and reuse the
/// hash commands. Each member is stored as a field name. The field's value is empty in a set, and holds the score in a sorted set.
extension Command {
    static let sets: [Command] = [
        Command(
            "SADD",
            arity: .atLeast(3),
            .set,
            [.write, .fast],
            keys: .one,
            "Adds members to a set and returns how many are new.",
            .keys(sadd)
        ),
        Command("SREM", arity: .atLeast(3), .set, [.write, .fast], keys: .one, "Removes members from a set.", .keys(hdel)),
        Command(
            "SPOP",
            arity: .atLeast(2),
            .set,
            [.write, .fast],
            keys: .one,
            "Removes and returns random members of a set.",
            .keys(spop)
        ),
        Command("SMEMBERS", arity: .exactly(2), .set, [.readonly], keys: .one, "Returns all members of a set.", smembers),
        Command(
            "SISMEMBER",
            arity: .exactly(3),
            .set,
            [.readonly, .fast],
            keys: .one,
            "Returns whether a set contains a member.",
            .keys(hexists)
        ),
        Command("SRANDMEMBER", arity: .atLeast(2), .set, [.readonly], keys: .one, "Returns random members of a set.", .keys(hrandfield)),
        Command("SCARD", arity: .exactly(2), .set, [.readonly, .fast], keys: .one, "Returns the number of members in a set.", hlen),
        Command(
            "SSCAN",
            arity: .atLeast(3),
            .set,
            [.readonly],
            keys: .one,
            "Returns all members in one reply. Supports MATCH and COUNT.",
            .keys(hscan)
        ),
        Command(
            "ZADD",
            arity: .atLeast(4),
            .sortedSet,
            [.write, .fast],
            keys: .one,
            "Adds members with scores. Supports NX, XX, GT, LT, CH and INCR.",
            .keys(zadd)
        ),
        Command("ZINCRBY", arity: .exactly(4), .sortedSet, [.write, .fast], keys: .one, "Increments a member's score.", .keys(zadd)),
        Command("ZREM", arity: .atLeast(3), .sortedSet, [.write, .fast], keys: .one, "Removes members from a sorted set.", .keys(hdel)),
        Command("ZSCORE", arity: .exactly(3), .sortedSet, [.readonly, .fast], keys: .one, "Returns a member's score.", .keys(zscore)),
        Command(
            "ZCARD",
            arity: .exactly(2),
            .sortedSet,
            [.readonly, .fast],
            keys: .one,
            "Returns the number of members in a sorted set.",
            hlen
        ),
        Command(
            "ZCOUNT",
            arity: .exactly(4),
            .sortedSet,
            [.readonly, .fast],
            keys: .one,
            "Counts the members in a score range.",
            .keys(zcount)
        ),
        Command(
            "ZRANGE",
            arity: .atLeast(4),
            .sortedSet,
            [.readonly],
            keys: .one,
            "Returns members by rank. Supports BYSCORE, REV, LIMIT and WITHSCORES.",
            .keys(zrange)
        ),
        Command("ZREVRANGE", arity: .atLeast(4), .sortedSet, [.readonly], keys: .one, "Same as ZRANGE with REV.", .keys(zrange)),
        Command("ZRANGEBYSCORE", arity: .atLeast(4), .sortedSet, [.readonly], keys: .one, "Same as ZRANGE with BYSCORE.", .keys(zrange)),
        Command(
            "ZREVRANGEBYSCORE",
            arity: .atLeast(4),
            .sortedSet,
            [.readonly],
            keys: .one,
            "Same as ZRANGE with BYSCORE and REV.",
            .keys(zrange)
        ),
        Command(
            "ZREMRANGEBYSCORE",
            arity: .exactly(4),
            .sortedSet,
            [.write],
            keys: .one,
            "Removes the members in a score range.",
            .keys(zremrange)
        ),
        Command(
            "ZREMRANGEBYRANK",
            arity: .exactly(4),
            .sortedSet,
            [.write],
            keys: .one,
            "Removes the members in a rank range.",
            .keys(zremrange)
        ),
        Command(
            "ZSCAN",
            arity: .atLeast(3),
            .sortedSet,
            [.readonly],
            keys: .one,
            "Returns all members and scores in one reply. Supports MATCH and COUNT.",
            .keys(hscan)
        ),
    ]

    // MARK: Sets

    private static func sadd(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let members = names(arguments).map { ($0, ByteBuffer()) }
        let operation = KeyOperation.setFields(members, of: .set) { addedCount in .integer(Int64(addedCount)) }
        return KeyPlan(arguments.array(1), operation)
    }

    private static let smembers = read { set in .set(set.nameReplies) }

    private static func spop(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let returnsSingle = arguments.count == 2
        let requestedCount = returnsSingle ? 1 : arguments.integer(2)
        guard let count = requestedCount, count >= 0, arguments.count <= 3 else {
            throw CommandError("ERR value is out of range, must be positive")
        }
        return change(arguments) { hash throws(CommandError) in
            let popped = hash.fields.shuffled().prefix(Int(count)).map(\.name)
            _ = hash.remove(Set(popped))
            if returnsSingle {
                return .value(popped.first)
            }
            return .set(popped.map { .bytes($0) })
        }
    }

    // MARK: Sorted sets

    private static func zadd(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let update = try ScoreUpdate(arguments)
        return change(arguments) { set throws(CommandError) in try update.apply(to: &set) }
    }

    private static func zscore(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let member = arguments.buffer(2)
        return read(arguments) { set in
            guard let score = set[member] else { return .null }
            return .decimal(String(buffer: score))
        }
    }

    private static func zcount(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try SortedRange(arguments)
        return read(arguments) { set in .integer(Int64(range.members(of: set).count)) }
    }

    private static func zrange(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try SortedRange(arguments)
        return read(arguments) { set in
            let members = range.members(of: set)
            guard range.hasScores else {
                return .list(members.map { .bytes($0.name) })
            }
            return .pairs(members.flatMap { [.bytes($0.name), .decimal(String(buffer: $0.value))] })
        }
    }

    private static func zremrange(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try SortedRange(arguments)
        return change(arguments) { set throws(CommandError) in
            let names = range.members(of: set).map(\.name)
            let removedCount = set.remove(Set(names))
            return .integer(Int64(removedCount))
        }
    }
}

/// The options, members and scores of `ZADD` or `ZINCRBY`.
struct ScoreUpdate: Sendable {
    private enum Option: String, Sendable {
        case ifAbsent = "NX"
        case ifPresent = "XX"
        case ifGreater = "GT"
        case ifLess = "LT"
        case countsChanges = "CH"
        case increments = "INCR"
    }

    private var options: Set<Option> = []
    private var members: [(name: ByteBuffer, number: Double)] = []

    init(_ arguments: Arguments) throws(CommandError) {
        if arguments.has("ZINCRBY", at: 0) {
            options.insert(.increments)
        }
        var index = 2
        while index < arguments.count, let option = Option(rawValue: arguments.text(index).uppercased()) {
            options.insert(option)
            index += 1
        }

        let remainingCount = arguments.count - index
        guard remainingCount > 0, remainingCount.isMultiple(of: 2) else { throw .syntax }
        try checkOptions(memberCount: remainingCount / 2)

        for scoreIndex in stride(from: index, to: arguments.count, by: 2) {
            guard let number = Score.read(arguments.text(scoreIndex)) else { throw .notDecimal }
            members.append((arguments.buffer(scoreIndex + 1), number))
        }
    }

    private func checkOptions(memberCount: Int) throws(CommandError) {
        if options.isSuperset(of: [.ifAbsent, .ifPresent]) {
            throw CommandError("ERR XX and NX options at the same time are not compatible")
        }
        if options.intersection([.ifAbsent, .ifGreater, .ifLess]).count > 1 {
            throw CommandError("ERR GT, LT, and/or NX options at the same time are not compatible")
        }
        if options.contains(.increments), memberCount != 1 {
            throw CommandError("ERR INCR option supports a single increment-element pair")
        }
    }

    /// Updates the scores, and returns the command's reply.
    func apply(to set: inout HashValue) throws(CommandError) -> Reply {
        var addedCount: Int64 = 0
        var changedCount: Int64 = 0
        var lastScore = Reply.null
        set.prepareForLookups(count: members.count)

        for (name, number) in members {
            let old = set[name].map(Score.of)
            let score = options.contains(.increments) ? (old ?? 0) + number : number
            if score.isNaN {
                throw CommandError("ERR resulting score is not a number (NaN)")
            }
            guard allows(score, insteadOf: old) else { continue }
            lastScore = .decimal(Score.text(score))
            guard score != old else { continue }

            changedCount += 1
            let isNew = set.set(name, ByteBuffer(string: Score.text(score)))
            if isNew {
                addedCount += 1
            }
        }

        if options.contains(.increments) {
            return lastScore
        }
        return .integer(options.contains(.countsChanges) ? changedCount : addedCount)
    }

    private func allows(_ score: Double, insteadOf old: Double?) -> Bool {
        guard let old else { return !options.contains(.ifPresent) }
        if options.contains(.ifGreater), score <= old {
            return false
        }
        if options.contains(.ifLess), score >= old {
            return false
        }
        return !options.contains(.ifAbsent)
    }
}

/// Parses and formats the scores of a sorted set, which are stored as text.
enum Score {
    /// Whole scores below this magnitude are written without a decimal point or an exponent.
    private static let integerFormatEnd = 1e17

    static func read(_ text: String) -> Double? {
        guard let score = Double(text), !score.isNaN else { return nil }
        return score
    }

    static func of(_ value: ByteBuffer) -> Double {
        Double(String(buffer: value)) ?? 0
    }

    static func text(_ score: Double) -> String {
        guard abs(score) < integerFormatEnd, let whole = Int64(exactly: score) else { return "\(score)" }
        return "\(whole)"
    }
}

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
    private var offset = 0
    private var count = Int.max
    private(set) var hasScores = false

    init(_ arguments: Arguments) throws(CommandError) {
        let name = arguments.text(0).uppercased()
        isReversed = name.hasPrefix("ZREVRANGE")
        var isByScore = name.hasSuffix("BYSCORE") || name == "ZCOUNT"
        var index = 4
        while index < arguments.count {
            if arguments.has("WITHSCORES", at: index) {
                hasScores = true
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
