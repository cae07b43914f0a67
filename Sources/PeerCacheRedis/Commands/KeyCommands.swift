internal import NIOCore

/// The commands that work on keys of any type.
extension Command {
    /// The length of the longest string for which Redis reports the `embstr` encoding.
    private static let embeddedStringBytesMax = 44
    /// The estimate of an entry's metadata that `MEMORY USAGE` adds to the key and the value.
    private static let entryOverheadBytes = 64

    static let generic = existence + expiry + listingAndManagement

    private static let existence: [Command] = [
        Command("DEL", arity: .atLeast(2), .generic, [.write], keys: .all, "Removes keys and returns how many existed.", .keys(del)),
        Command("UNLINK", arity: .atLeast(2), .generic, [.write, .fast], keys: .all, "Same as DEL.", .keys(del)),
        Command(
            "EXISTS",
            arity: .atLeast(2),
            .generic,
            [.readonly, .fast],
            keys: .all,
            "Returns how many of the keys exist.",
            .keys(exists)
        ),
        Command("TOUCH", arity: .atLeast(2), .generic, [.readonly, .fast], keys: .all, "Same as EXISTS.", .keys(exists)),
        Command(
            "TYPE",
            arity: .exactly(2),
            .generic,
            [.readonly, .fast],
            keys: .one,
            "Returns string, hash, list, set, zset or none.",
            .keys(type)
        ),
    ]

    private static let listingAndManagement: [Command] = [
        Command(
            "SCAN",
            arity: .atLeast(2),
            .generic,
            [.readonly],
            "Iterates over keys with a cursor. Supports MATCH, COUNT and TYPE.",
            .database(KeyListing.scan)
        ),
        Command("KEYS", arity: .exactly(2), .generic, [.readonly], "Returns all keys that match a pattern.", .database(KeyListing.keys)),
        Command("RANDOMKEY", arity: .exactly(1), .generic, [.readonly], "Returns a random key.", .database(KeyListing.randomkey)),
        Command("RENAME", arity: .exactly(3), .generic, [.write], keys: .two, "Renames a key.", .work(rename)),
        Command(
            "RENAMENX",
            arity: .exactly(3),
            .generic,
            [.write, .fast],
            keys: .two,
            "Renames a key unless the target exists.",
            .work(rename)
        ),
        Command(
            "COPY",
            arity: .atLeast(3),
            .generic,
            [.write],
            keys: .two,
            "Copies a value to another key. Supports DB and REPLACE.",
            .work(copy)
        ),
        Command("OBJECT", arity: .atLeast(2), .generic, [.readonly], "Supports ENCODING and REFCOUNT.", .work(object)),
        Command(
            "MEMORY",
            arity: .atLeast(2),
            .server,
            [.readonly],
            "USAGE returns the size of a key and its value in bytes.",
            .work(memory)
        ),
    ]

    // MARK: Renaming and copying

    private static func rename(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        let source = DatabaseKey(arguments.array(1), in: session.database)
        let target = DatabaseKey(arguments.array(2), in: session.database)
        let replaces = !arguments.has("RENAMENX", at: 0)
        let command = AtomicCommand.transfer(from: source, to: target, replaces: replaces, removesSource: true) { outcome in
            guard outcome != .sourceMissing else { return .error("ERR no such key") }
            return replaces ? .ok : .bool(outcome == .transferred)
        }
        return .atomic(command)
    }

    private static func copy(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        var targetDatabase = session.database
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
                targetDatabase = Int(number)
            } else {
                throw .syntax
            }
        }
        let source = DatabaseKey(arguments.array(1), in: session.database)
        let target = DatabaseKey(arguments.array(2), in: targetDatabase)
        guard source != target else {
            throw CommandError("ERR source and destination objects are the same")
        }
        return .atomic(.transfer(from: source, to: target, replaces: replaces, removesSource: false) { .bool($0 == .transferred) })
    }

    // MARK: Inspecting values

    private static func inspectValue(_ arguments: Arguments, _ session: Session, _ body: @escaping @Sendable (ByteBuffer) -> Reply) -> Work
    {
        let plan = KeyPlan.read(arguments.array(2)) { state in
            guard let value = state.value else { return .null }
            return body(value)
        }
        return .keys(plan, database: session.database)
    }

    /// Returns the name of the encoding that Redis would use for the value.
    private static func encoding(of value: ByteBuffer) -> String {
        switch CollectionType(of: value) {
        case .list:
            return "quicklist"
        case .zset:
            return "skiplist"
        case .hash, .set:
            return "hashtable"
        case nil:
            if value.withUnsafeReadableBytes(Arguments.integer) != nil {
                return "int"
            }
            return value.readableBytes <= embeddedStringBytesMax ? "embstr" : "raw"
        }
    }

    private static func object(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        switch (arguments.text(1).uppercased(), arguments.count) {
        case ("ENCODING", 3):
            return inspectValue(arguments, session) { .string(encoding(of: $0)) }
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
            return inspectValue(arguments, session) { .integer(Int64(keyBytes + $0.readableBytes + entryOverheadBytes)) }
        case ("DOCTOR", _), ("MALLOC-STATS", _), ("PURGE", _), ("STATS", _):
            throw CommandError("NOTSUPPORTED PeerCache does not provide these statistics. Use INFO memory")
        default:
            return .reply(try help(arguments, "USAGE key"))
        }
    }

    // MARK: Existence and type

    private static func multiKeyPlan(_ arguments: Arguments, _ operation: KeyOperation) -> KeyPlan {
        let steps = (1..<arguments.count).map { KeyStep(key: arguments.array($0), operation: operation) }
        return KeyPlan(steps, .sum)
    }

    private static func del(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        multiKeyPlan(arguments, .remove)
    }

    private static func exists(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        multiKeyPlan(arguments, .read { state throws(CommandError) -> Reply in .bool(state.exists) })
    }

    private static func type(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan.read(arguments.array(1)) { state in
            guard let value = state.value else { return .status("none") }
            return .status(CollectionType.type(of: value))
        }
    }

}
