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
            guard range.includesScores else {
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
