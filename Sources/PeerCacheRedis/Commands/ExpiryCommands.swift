internal import PeerCacheCore
internal import PeerCacheTransport

/// The commands that set, remove and report the expiry of a key of any type.
extension Command {
    static let expiry: [Command] = [
        Command(
            "EXPIRE",
            arity: .atLeast(3),
            .generic,
            [.write, .fast],
            keys: .one,
            "Sets a key's TTL in seconds. Supports NX, XX, GT and LT.",
            expire(.seconds)
        ),
        Command(
            "PEXPIRE",
            arity: .atLeast(3),
            .generic,
            [.write, .fast],
            keys: .one,
            "Sets a key's TTL in milliseconds. Supports NX, XX, GT and LT.",
            expire(.milliseconds)
        ),
        Command(
            "EXPIREAT",
            arity: .atLeast(3),
            .generic,
            [.write, .fast],
            keys: .one,
            "Sets a key's expiry as a Unix time in seconds.",
            expire(.seconds, since: .unixEpoch)
        ),
        Command(
            "PEXPIREAT",
            arity: .atLeast(3),
            .generic,
            [.write, .fast],
            keys: .one,
            "Sets a key's expiry as a Unix time in milliseconds.",
            expire(.milliseconds, since: .unixEpoch)
        ),
        Command("PERSIST", arity: .exactly(2), .generic, [.write, .fast], keys: .one, "Removes a key's expiry.", .keys(persist)),
        Command("TTL", arity: .exactly(2), .generic, [.readonly, .fast], keys: .one, "Returns a key's remaining TTL in seconds.", ttl),
        Command(
            "PTTL",
            arity: .exactly(2),
            .generic,
            [.readonly, .fast],
            keys: .one,
            "Returns a key's remaining TTL in milliseconds.",
            pttl
        ),
        Command(
            "EXPIRETIME",
            arity: .exactly(2),
            .generic,
            [.readonly, .fast],
            keys: .one,
            "Returns a key's expiry in Unix seconds.",
            expiretime
        ),
        Command(
            "PEXPIRETIME",
            arity: .exactly(2),
            .generic,
            [.readonly, .fast],
            keys: .one,
            "Returns a key's expiry in Unix milliseconds.",
            pexpiretime
        ),
    ]

    private static func expire(_ unit: Expiry.Unit, since origin: Expiry.Origin = .now) -> Action {
        .keys { arguments throws(CommandError) in try expire(arguments, unit, since: origin) }
    }

    private static func expire(_ arguments: Arguments, _ unit: Expiry.Unit, since origin: Expiry.Origin) throws(CommandError) -> KeyPlan {
        guard let number = arguments.integer(2) else { throw .notInteger }
        guard let ttl = Expiry.ttl(number, unit, since: origin) else {
            throw CommandError("ERR invalid expire time in '\(arguments.text(0).lowercased())' command")
        }

        var conditions: Set<Expiry.Condition> = []
        for index in 3..<arguments.count {
            guard let condition = Expiry.Condition(rawValue: arguments.text(index).uppercased()) else {
                throw CommandError("ERR Unsupported option \(arguments.text(index))")
            }
            conditions.insert(condition)
        }
        guard !conditions.contains(.ifNone) || conditions.count == 1 else {
            throw CommandError("ERR NX and XX, GT or LT options at the same time are not compatible")
        }
        guard !conditions.isSuperset(of: [.ifLater, .ifSooner]) else {
            throw CommandError("ERR GT and LT options at the same time are not compatible")
        }

        return KeyPlan.change(arguments.array(1)) { [conditions] state throws(CommandError) in
            guard state.exists, conditions.allSatisfy({ $0.allows(ttl, insteadOf: state.explicitTTL) }) else {
                return .integer(0)
            }
            state.expire(after: ttl)
            return .integer(1)
        }
    }

    private static func persist(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan.change(arguments.array(1)) { state throws(CommandError) in
            let hadExpiry = state.ttl != nil
            state.persist()
            return .bool(hadExpiry)
        }
    }

    /// Returns the action for a command that reports a key's expiry. `number` computes the reply from the remaining TTL.
    private static func ttlAction(_ number: @escaping @Sendable (TimeToLive) -> Int64) -> Action {
        let operation = KeyOperation.readTTL { state in
            guard state.exists else { return missingKeyReply }
            guard let ttl = state.ttl else { return noExpiryReply }
            return .integer(number(ttl.reportedTTL))
        }
        return .keys { KeyPlan($0.array(1), operation) }
    }

    private static let missingKeyReply = Reply.integer(-2)
    private static let noExpiryReply = Reply.integer(-1)

    private static let ttl = ttlAction { Expiry.Unit.seconds.number(for: $0) }
    private static let pttl = ttlAction { Expiry.Unit.milliseconds.number(for: $0) }
    private static let expiretime = ttlAction { Expiry.Unit.seconds.number(for: ClusterClock.wallNow + $0) }
    private static let pexpiretime = ttlAction { Expiry.Unit.milliseconds.number(for: ClusterClock.wallNow + $0) }
}
