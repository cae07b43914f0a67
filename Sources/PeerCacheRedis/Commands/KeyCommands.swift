internal import NIOCore

extension Command {
    static let generic: [Command] = [
        Command("DEL", -2, .generic, [.write], keys: .all, "Removes keys and returns how many existed.", .keys(del)),
        Command("UNLINK", -2, .generic, [.write, .fast], keys: .all, "Same as DEL.", .keys(del)),
        Command("EXISTS", -2, .generic, [.readonly, .fast], keys: .all, "Returns how many of the keys exist.", .keys(exists)),
        Command("TOUCH", -2, .generic, [.readonly, .fast], keys: .all, "Same as EXISTS.", .keys(exists)),
        Command("TYPE", 2, .generic, [.readonly, .fast], keys: .one, "Returns string, hash, list, set, zset or none.", .keys(type)),
        Command(
            "EXPIRE",
            -3,
            .generic,
            [.write, .fast],
            keys: .one,
            "Sets a key's TTL in seconds. Supports NX, XX, GT and LT.",
            expire(.seconds)
        ),
        Command(
            "PEXPIRE",
            -3,
            .generic,
            [.write, .fast],
            keys: .one,
            "Sets a key's TTL in milliseconds. Supports NX, XX, GT and LT.",
            expire(.milliseconds)
        ),
        Command(
            "EXPIREAT",
            -3,
            .generic,
            [.write, .fast],
            keys: .one,
            "Sets a key's expiry as a Unix time in seconds.",
            expire(.seconds, isAbsolute: true)
        ),
        Command(
            "PEXPIREAT",
            -3,
            .generic,
            [.write, .fast],
            keys: .one,
            "Sets a key's expiry as a Unix time in milliseconds.",
            expire(.milliseconds, isAbsolute: true)
        ),
        Command("PERSIST", 2, .generic, [.write, .fast], keys: .one, "Removes a key's expiry.", .keys(persist)),
        Command("TTL", 2, .generic, [.readonly, .fast], keys: .one, "Returns a key's remaining TTL in seconds.", ttl),
        Command("PTTL", 2, .generic, [.readonly, .fast], keys: .one, "Returns a key's remaining TTL in milliseconds.", pttl),
        Command("EXPIRETIME", 2, .generic, [.readonly, .fast], keys: .one, "Returns a key's expiry in Unix seconds.", expiretime),
        Command("PEXPIRETIME", 2, .generic, [.readonly, .fast], keys: .one, "Returns a key's expiry in Unix milliseconds.", pexpiretime),
        Command(
            "SCAN",
            -2,
            .generic,
            [.readonly],
            "Iterates over keys with a cursor. Supports MATCH, COUNT and TYPE.",
            .database(KeyListing.scan)
        ),
        Command("KEYS", 2, .generic, [.readonly], "Returns all keys that match a pattern.", .database(KeyListing.keys)),
        Command("RANDOMKEY", 1, .generic, [.readonly], "Returns a random key.", .database(KeyListing.randomkey)),
        Command("RENAME", 3, .generic, [.write], keys: .two, "Renames a key.", .work(rename)),
        Command("RENAMENX", 3, .generic, [.write, .fast], keys: .two, "Renames a key unless the target exists.", .work(rename)),
        Command("COPY", -3, .generic, [.write], keys: .two, "Copies a value to another key. Supports DB and REPLACE.", .work(copy)),
        Command("OBJECT", -2, .generic, [.readonly], "Supports ENCODING and REFCOUNT.", .work(object)),
        Command("MEMORY", -2, .server, [.readonly], "USAGE returns the size of a key and its value in bytes.", .work(memory)),
    ]

    // MARK: Renaming and copying

    private static func rename(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        let source = DatabaseKey(arguments.array(1), in: session.database)
        let target = DatabaseKey(arguments.array(2), in: session.database)
        let replaces = !arguments.has("RENAMENX", at: 0)
        return .atomic(
            .transfer(from: source, to: target, replaces: replaces, removesSource: true) { exists, isMoved in
                !exists ? .error("ERR no such key") : replaces ? .ok : .bool(isMoved)
            }
        )
    }

    private static func copy(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        var target = session.database
        var replaces = false
        var rest = 3..<arguments.count
        while let index = rest.popFirst() {
            if arguments.has("REPLACE", at: index) {
                replaces = true
            } else if arguments.has("DB", at: index), let valueIndex = rest.popFirst() {
                guard let number = arguments.integer(valueIndex) else { throw .notInteger }
                guard server.databases.indices ~= Int(clamping: number) else {
                    throw CommandError("ERR DB index is out of range")
                }
                target = Int(number)
            } else {
                throw .syntax
            }
        }
        let from = DatabaseKey(arguments.array(1), in: session.database)
        let to = DatabaseKey(arguments.array(2), in: target)
        guard from != to else {
            throw CommandError("ERR source and destination objects are the same")
        }
        return .atomic(.transfer(from: from, to: to, replaces: replaces, removesSource: false) { _, isCopied in .bool(isCopied) })
    }

    // MARK: Inspecting values

    private static func inspectValue(_ arguments: Arguments, _ session: Session, _ body: @escaping @Sendable (ByteBuffer) -> Reply) -> Work
    {
        .keys(.read(arguments.array(2)) { $0.value.map(body) ?? .null }, database: session.database)
    }

    private static func object(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        switch (arguments.text(1).uppercased(), arguments.count) {
        case ("ENCODING", 3):
            return inspectValue(arguments, session) { value in
                if let kind = CollectionType(of: value) {
                    return .string(kind == .list ? "quicklist" : kind == .zset ? "skiplist" : "hashtable")
                }
                if value.withUnsafeReadableBytes({ Arguments.integer($0) }) != nil {
                    return .string("int")
                }
                return .string(value.readableBytes <= 44 ? "embstr" : "raw")
            }
        case ("REFCOUNT", 3):
            return inspectValue(arguments, session) { _ in .integer(1) }
        case ("FREQ", 3), ("IDLETIME", 3):
            throw CommandError("NOTSUPPORTED PeerCache does not report key access times or frequencies")
        default:
            return .reply(try help(arguments, "ENCODING key", "REFCOUNT key"))
        }
    }

    private static func memory(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        switch (arguments.text(1).uppercased(), arguments.count) {
        case ("USAGE", 3), ("USAGE", 5):
            let keyBytes = arguments.byteCount(2)
            return inspectValue(arguments, session) { .integer(Int64(keyBytes + $0.readableBytes + 64)) }
        case ("DOCTOR", _), ("MALLOC-STATS", _), ("PURGE", _), ("STATS", _):
            throw CommandError("NOTSUPPORTED PeerCache does not provide these statistics. Use INFO memory")
        default:
            return .reply(try help(arguments, "USAGE key"))
        }
    }

    private static func multiKeyPlan(_ arguments: Arguments, _ operation: KeyOperation) -> KeyPlan {
        KeyPlan((1..<arguments.count).map { KeyStep(key: arguments.array($0), operation: operation) }, .sum)
    }

    private static func del(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        multiKeyPlan(arguments, .remove)
    }

    private static func exists(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        multiKeyPlan(arguments, .read { state throws(CommandError) -> Reply in .bool(state.exists) })
    }

    private static func type(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan.read(arguments.array(1)) { .status($0.value.map(CollectionType.type) ?? "none") }
    }

    // MARK: Expiry

    private static func expire(_ unit: Expiry.Unit, isAbsolute: Bool = false) -> Action {
        .keys { arguments throws(CommandError) in try expire(arguments, unit, isAbsolute: isAbsolute) }
    }

    private static func expire(_ arguments: Arguments, _ unit: Expiry.Unit, isAbsolute: Bool) throws(CommandError) -> KeyPlan {
        guard let number = arguments.integer(2) else { throw .notInteger }
        guard let ttl = Expiry.ttl(number, unit, isAbsolute: isAbsolute) else {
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

    /// Returns the action for a command that reports a key's expiry. `number` computes the reply from the remaining TTL in milliseconds.
    private static func ttlAction(_ number: @escaping @Sendable (Int64) -> Int64) -> Action {
        let operation = KeyOperation.readTTL { state in
            guard state.exists else {
                return .integer(-2)
            }
            return .integer(state.ttl.map { number($0.milliseconds) } ?? -1)
        }
        return .keys { KeyPlan($0.array(1), operation) }
    }

    private static let ttl = ttlAction { ($0 + 500) / 1000 }
    private static let pttl = ttlAction { $0 }
    private static let expiretime = ttlAction { (Expiry.now + $0 + 500) / 1000 }
    private static let pexpiretime = ttlAction { Expiry.now + $0 }
}

extension Expiry {
    /// An `EXPIRE` option that makes the new expiry conditional on the current one.
    enum Condition: String, Sendable {
        case ifNone = "NX"
        case ifSome = "XX"
        case ifLater = "GT"
        case ifSooner = "LT"

        /// Returns whether `new` may replace `old`. A key without an expiry is treated as having an infinite TTL.
        func allows(_ new: Duration, insteadOf old: Duration?) -> Bool {
            switch self {
            case .ifNone:
                old == nil
            case .ifSome:
                old != nil
            case .ifLater:
                old.map { new > $0 } ?? false
            case .ifSooner:
                old.map { new < $0 } ?? true
            }
        }
    }
}

extension Duration {
    var milliseconds: Int64 {
        let (seconds, attoseconds) = components
        let (whole, isTooLarge) = seconds.multipliedReportingOverflow(by: 1000)
        return isTooLarge ? .max / 2 : whole + attoseconds / 1_000_000_000_000_000
    }
}
