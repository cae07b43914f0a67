internal import NIOCore

/// The commands for sets and sorted sets, as needed by cache tags, locks and rate limiters. Both types are stored like hashes and reuse the
/// hash commands. Each member is stored as a field name. The field's value is empty in a set, and holds the score in a sorted set.
extension Command {
    static let sets: [Command] = [
        Command("SADD", -3, .set, [.write, .fast], keys: .one, "Adds members to a set and returns how many are new.", .keys(sadd)),
        Command("SREM", -3, .set, [.write, .fast], keys: .one, "Removes members from a set.", .keys(hdel)),
        Command("SPOP", -2, .set, [.write, .fast], keys: .one, "Removes and returns random members of a set.", .keys(spop)),
        Command("SMEMBERS", 2, .set, [.readonly], keys: .one, "Returns all members of a set.", smembers),
        Command("SISMEMBER", 3, .set, [.readonly, .fast], keys: .one, "Returns whether a set contains a member.", .keys(hexists)),
        Command("SRANDMEMBER", -2, .set, [.readonly], keys: .one, "Returns random members of a set.", .keys(hrandfield)),
        Command("SCARD", 2, .set, [.readonly, .fast], keys: .one, "Returns the number of members in a set.", hlen),
        Command("SSCAN", -3, .set, [.readonly], keys: .one, "Returns all members in one reply. Supports MATCH and COUNT.", .keys(hscan)),
        Command(
            "ZADD",
            -4,
            .sortedSet,
            [.write, .fast],
            keys: .one,
            "Adds members with scores. Supports NX, XX, GT, LT, CH and INCR.",
            .keys(zadd)
        ),
        Command("ZINCRBY", 4, .sortedSet, [.write, .fast], keys: .one, "Increments a member's score.", .keys(zadd)),
        Command("ZREM", -3, .sortedSet, [.write, .fast], keys: .one, "Removes members from a sorted set.", .keys(hdel)),
        Command("ZSCORE", 3, .sortedSet, [.readonly, .fast], keys: .one, "Returns a member's score.", .keys(zscore)),
        Command("ZCARD", 2, .sortedSet, [.readonly, .fast], keys: .one, "Returns the number of members in a sorted set.", hlen),
        Command("ZCOUNT", 4, .sortedSet, [.readonly, .fast], keys: .one, "Counts the members in a score range.", .keys(zcount)),
        Command(
            "ZRANGE",
            -4,
            .sortedSet,
            [.readonly],
            keys: .one,
            "Returns members by rank. Supports BYSCORE, REV, LIMIT and WITHSCORES.",
            .keys(zrange)
        ),
        Command("ZREVRANGE", -4, .sortedSet, [.readonly], keys: .one, "Same as ZRANGE with REV.", .keys(zrange)),
        Command("ZRANGEBYSCORE", -4, .sortedSet, [.readonly], keys: .one, "Same as ZRANGE with BYSCORE.", .keys(zrange)),
        Command("ZREVRANGEBYSCORE", -4, .sortedSet, [.readonly], keys: .one, "Same as ZRANGE with BYSCORE and REV.", .keys(zrange)),
        Command("ZREMRANGEBYSCORE", 4, .sortedSet, [.write], keys: .one, "Removes the members in a score range.", .keys(zremrange)),
        Command("ZREMRANGEBYRANK", 4, .sortedSet, [.write], keys: .one, "Removes the members in a rank range.", .keys(zremrange)),
        Command(
            "ZSCAN",
            -3,
            .sortedSet,
            [.readonly],
            keys: .one,
            "Returns all members and scores in one reply. Supports MATCH and COUNT.",
            .keys(hscan)
        ),
    ]

    // MARK: Sets

    private static func sadd(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan(arguments.array(1), .setFields(names(arguments).map { ($0, ByteBuffer()) }, of: .set) { .integer(Int64($0)) })
    }

    private static let smembers = read { .set($0.fields.map { .bytes($0.name) }) }

    private static func spop(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let count = arguments.count == 2 ? 1 : arguments.integer(2) ?? -1
        let returnsSingle = arguments.count == 2
        guard count >= 0, arguments.count <= 3 else {
            throw CommandError("ERR value is out of range, must be positive")
        }
        return change(arguments) { hash throws(CommandError) in
            let popped = hash.fields.shuffled().prefix(Int(count)).map(\.name)
            _ = hash.remove(Set(popped))
            return returnsSingle ? popped.first.map { .bytes($0) } ?? .null : .set(popped.map { .bytes($0) })
        }
    }

    // MARK: Sorted sets

    private static func zadd(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        var options: Set<String> = arguments.has("ZINCRBY", at: 0) ? ["INCR"] : []
        var index = 2
        while index < arguments.count, ["NX", "XX", "GT", "LT", "CH", "INCR"].contains(arguments.text(index).uppercased()) {
            options.insert(arguments.text(index).uppercased())
            index += 1
        }
        guard index < arguments.count, (arguments.count - index) % 2 == 0 else { throw .syntax }
        guard !options.isSuperset(of: ["NX", "XX"]) else {
            throw CommandError("ERR XX and NX options at the same time are not compatible")
        }
        guard options.intersection(["NX", "GT", "LT"]).count < 2 else {
            throw CommandError("ERR GT, LT, and/or NX options at the same time are not compatible")
        }
        guard !options.contains("INCR") || arguments.count - index == 2 else {
            throw CommandError("ERR INCR option supports a single increment-element pair")
        }
        var members: [(member: ByteBuffer, score: Double)] = []
        for index in stride(from: index, to: arguments.count, by: 2) {
            guard let score = Score.read(arguments.text(index)) else { throw .notDecimal }
            members.append((arguments.buffer(index + 1), score))
        }
        return change(arguments) { [members, options] set throws(CommandError) in
            var added: Int64 = 0
            var changed: Int64 = 0
            var last = Reply.null
            if members.count > 8 {
                set.buildIndex()
            }
            for (member, number) in members {
                let old = set[member].map(Score.of)
                let score = options.contains("INCR") ? (old ?? 0) + number : number
                if score.isNaN {
                    throw CommandError("ERR resulting score is not a number (NaN)")
                }
                if let old {
                    if options.contains("NX") || options.contains("GT") && score <= old || options.contains("LT") && score >= old {
                        continue
                    }
                } else if options.contains("XX") {
                    continue
                }
                last = .decimal(Score.text(score))
                if score == old {
                    continue
                }
                changed += 1
                if set.set(member, ByteBuffer(string: Score.text(score))) {
                    added += 1
                }
            }
            return options.contains("INCR") ? last : .integer(options.contains("CH") ? changed : added)
        }
    }

    private static func zscore(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let member = arguments.buffer(2)
        return read(arguments) { $0[member].map { .decimal(String(buffer: $0)) } ?? .null }
    }

    private static func zcount(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try SortedRange(arguments)
        return read(arguments) { .integer(Int64(range.of($0).count)) }
    }

    private static func zrange(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try SortedRange(arguments)
        return read(arguments) { set in
            let found = range.of(set)
            return range.hasScores
                ? .pairs(found.flatMap { [.bytes($0.name), .decimal(String(buffer: $0.value))] }) : .list(found.map { .bytes($0.name) })
        }
    }

    private static func zremrange(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try SortedRange(arguments)
        return change(arguments) { set throws(CommandError) in .integer(Int64(set.remove(Set(range.of(set).map(\.name))))) }
    }
}

/// Parses and formats the scores of a sorted set, which are stored as text.
enum Score {
    static func read(_ text: String) -> Double? {
        Double(text).flatMap { $0.isNaN ? nil : $0 }
    }

    static func of(_ value: ByteBuffer) -> Double {
        Double(String(buffer: value)) ?? 0
    }

    static func text(_ score: Double) -> String {
        abs(score) < 1e17 ? Int64(exactly: score).map { "\($0)" } ?? "\(score)" : "\(score)"
    }
}

/// The members of a sorted set that a range command such as `ZRANGE` selects.
private struct SortedRange: Sendable {
    private var isReversed: Bool
    /// The score bounds, or nil if the range is by rank.
    private var scores: (low: Double, excludesLow: Bool, high: Double, excludesHigh: Bool)?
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
        func bound(_ index: Int) throws(CommandError) -> (Double, Bool) {
            let text = arguments.text(index)
            let isExclusive = text.hasPrefix("(")
            guard let score = Score.read(isExclusive ? String(text.dropFirst()) : text) else {
                throw CommandError("ERR min or max is not a float")
            }
            return (score, isExclusive)
        }
        let low = try bound(isReversed ? 3 : 2)
        let high = try bound(isReversed ? 2 : 3)
        scores = (low.0, low.1, high.0, high.1)
    }

    func of(_ set: HashValue) -> [(name: ByteBuffer, value: ByteBuffer)] {
        var found = set.fields.map { (field: $0, score: Score.of($0.value)) }
        if let scores {
            found.removeAll { _, score in
                score < scores.low || score > scores.high || scores.excludesLow && score == scores.low
                    || scores.excludesHigh && score == scores.high
            }
        }
        found.sort { lhs, rhs in
            lhs.score != rhs.score
                ? lhs.score < rhs.score : lhs.field.name.readableBytesView.lexicographicallyPrecedes(rhs.field.name.readableBytesView)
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
