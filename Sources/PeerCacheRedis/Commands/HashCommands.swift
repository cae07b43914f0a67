internal import NIOCore

extension Command {
    static let hashes: [Command] = [
        Command(
            "HSET",
            -4,
            .hash,
            [.write, .fast],
            keys: .one,
            overwritesValue: true,
            "Sets hash fields and returns how many are new.",
            .keys(hset)
        ),
        Command("HMSET", -4, .hash, [.write, .fast], keys: .one, overwritesValue: true, "Sets hash fields.", .keys(hset)),
        Command("HGET", 3, .hash, [.readonly, .fast], keys: .one, "Returns the value of a hash field.", .keys(hget)),
        Command("HMGET", -3, .hash, [.readonly, .fast], keys: .one, "Returns the values of several hash fields.", .keys(hmget)),
        Command("HGETALL", 2, .hash, [.readonly], keys: .one, "Returns all fields and values of a hash.", hgetall),
        Command("HDEL", -3, .hash, [.write, .fast], keys: .one, "Removes fields from a hash.", .keys(hdel)),
        Command("HEXISTS", 3, .hash, [.readonly, .fast], keys: .one, "Returns whether a hash field exists.", .keys(hexists)),
        Command("HLEN", 2, .hash, [.readonly, .fast], keys: .one, "Returns the number of fields in a hash.", hlen),
        Command("HKEYS", 2, .hash, [.readonly], keys: .one, "Returns all field names of a hash.", hkeys),
        Command("HVALS", 2, .hash, [.readonly], keys: .one, "Returns all values of a hash.", hvals),
        Command("HSTRLEN", 3, .hash, [.readonly, .fast], keys: .one, "Returns the length of a hash field's value.", .keys(hstrlen)),
        Command("HSETNX", 4, .hash, [.write, .fast], keys: .one, "Sets a hash field unless it exists.", .keys(hsetnx)),
        Command("HINCRBY", 4, .hash, [.write, .fast], keys: .one, "Increments an integer hash field.", .keys(hincrby)),
        Command("HINCRBYFLOAT", 4, .hash, [.write, .fast], keys: .one, "Increments a floating-point hash field.", .keys(hincrbyfloat)),
        Command("HRANDFIELD", -2, .hash, [.readonly], keys: .one, "Returns random fields. Supports WITHVALUES.", .keys(hrandfield)),
        Command(
            "HSCAN",
            -3,
            .hash,
            [.readonly],
            keys: .one,
            "Returns all fields in one reply. Supports MATCH, COUNT and NOVALUES.",
            .keys(hscan)
        ),
    ]

    /// Infers the collection type from the first letter of the command name, because sets and sorted sets reuse the hash commands.
    private static func kind(_ arguments: Arguments) -> CollectionType {
        switch arguments.withBytes(0, { Arguments.uppercased($0[0]) }) {
        case UInt8(ascii: "S"):
            .set
        case UInt8(ascii: "Z"):
            .zset
        default:
            .hash
        }
    }

    static func read(_ arguments: Arguments, _ body: @escaping @Sendable (HashValue) -> Reply) -> KeyPlan {
        let kind = kind(arguments)
        return KeyPlan(arguments.array(1), .read { state throws(CommandError) -> Reply in body(try HashValue(state.value, kind)) })
    }

    /// Returns the action for a read command whose only argument is the key of a hash or set.
    static func read(_ body: @escaping @Sendable (HashValue) -> Reply) -> Action {
        .keys { read($0, body) }
    }

    static func names(_ arguments: Arguments) -> [ByteBuffer] {
        (2..<arguments.count).map { arguments.buffer($0) }
    }

    private static func hset(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let isHMSET = arguments.has("HMSET", at: 0)
        guard arguments.count % 2 == 0 else {
            throw .wrongCount(isHMSET ? "hmset" : "hset")
        }
        let fields = stride(from: 2, to: arguments.count, by: 2).map { (arguments.buffer($0), arguments.buffer($0 + 1)) }
        return KeyPlan(arguments.array(1), .setFields(fields) { isHMSET ? .ok : .integer(Int64($0)) })
    }

    private static func hget(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let name = arguments.buffer(2)
        return read(arguments) { .value($0[name]) }
    }

    private static func hmget(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan(arguments.array(1), .fields(names(arguments)))
    }

    private static let hgetall = read { .map($0.fields.flatMap { [.bytes($0.name), .bytes($0.value)] }) }
    private static let hkeys = read { .list($0.fields.map { .bytes($0.name) }) }
    private static let hvals = read { .list($0.fields.map { .bytes($0.value) }) }
    static let hlen = read { .integer(Int64($0.fields.count)) }

    static func hexists(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let name = arguments.buffer(2)
        return read(arguments) { .bool($0[name] != nil) }
    }

    private static func hstrlen(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let name = arguments.buffer(2)
        return read(arguments) { .integer(Int64($0[name]?.readableBytes ?? 0)) }
    }

    static func hscan(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let options = try ScanOptions(arguments, cursorAt: 2, scansKeys: false)
        let hasValues = options.wantsValues && kind(arguments) != .set
        return read(arguments) { hash in
            var steps = Glob.stepsMax
            let fields = hash.fields.filter { options.glob?.matches(Array($0.name.readableBytesView), &steps) ?? true }
            if steps < 0 {
                return .error("ERR the pattern needs more than \(Glob.stepsMax) comparisons. Use a shorter one")
            }
            return .list([.string("0"), .list(fields.flatMap { hasValues ? [.bytes($0.name), .bytes($0.value)] : [.bytes($0.name)] })])
        }
    }

    /// Implements `HRANDFIELD` and `SRANDMEMBER`. If the count is negative, the same field may be returned more than once.
    static func hrandfield(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard arguments.count > 2 else {
            return read(arguments) { $0.fields.randomElement().map { .bytes($0.name) } ?? .null }
        }
        guard let count = arguments.integer(2) else { throw .notInteger }
        let hasValues = arguments.count == 4 && arguments.has("WITHVALUES", at: 3)
        guard arguments.count == 3 || hasValues else { throw .syntax }
        guard count > -65_536 else {
            throw CommandError("ERR value is out of range")
        }
        return read(arguments) { hash in
            let fields =
                count < 0
                ? (0..<Int(-count)).compactMap { _ in hash.fields.randomElement() } : Array(hash.fields.shuffled().prefix(Int(count)))
            return hasValues ? .pairs(fields.flatMap { [.bytes($0.name), .bytes($0.value)] }) : .list(fields.map { .bytes($0.name) })
        }
    }

    private static func hsetnx(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let value = arguments.buffer(3)
        return changeField(arguments) { old throws(CommandError) in old == nil ? (value, .integer(1)) : (nil, .integer(0)) }
    }

    private static func hincrby(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard let number = arguments.integer(3) else { throw .notInteger }
        return changeField(arguments) { old throws(CommandError) in
            guard let old = old.map({ $0.withUnsafeReadableBytes { Arguments.integer($0) } }) ?? 0 else {
                throw CommandError("ERR hash value is not an integer")
            }
            let sum = try CheckedArithmetic.sum(old, number)
            return (ByteBuffer(string: String(sum)), .integer(sum))
        }
    }

    private static func hincrbyfloat(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let increment = arguments.text(3)
        if let number = Double(increment), !number.isFinite {
            throw CommandError("ERR value is NaN or Infinity")
        }
        _ = try CheckedArithmetic.sum("0", increment)
        return changeField(arguments) { old throws(CommandError) in
            do throws(CommandError) {
                let sum = try CheckedArithmetic.sum(old.map { String(buffer: $0) } ?? "0", increment)
                return (ByteBuffer(string: sum), .string(sum))
            } catch {
                throw error == .notDecimal ? CommandError("ERR hash value is not a float") : error
            }
        }
    }

    /// Returns a plan that updates one field.
    /// - Parameter change: Receives the field's current value. Returns the new value, or nil to keep the field unchanged, and the reply.
    private static func changeField(
        _ arguments: Arguments,
        _ change: @escaping @Sendable (ByteBuffer?) throws(CommandError) -> (ByteBuffer?, Reply)
    ) -> KeyPlan {
        let name = arguments.buffer(2)
        return Self.change(arguments) { hash throws(CommandError) in
            let (value, reply) = try change(hash[name])
            if let value {
                _ = hash.set(name, value)
            }
            return reply
        }
    }

    static func hdel(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let names = Set(names(arguments))
        return change(arguments) { hash throws(CommandError) in .integer(Int64(hash.remove(names))) }
    }

    static func change(_ arguments: Arguments, _ body: @escaping @Sendable (inout HashValue) throws(CommandError) -> Reply) -> KeyPlan {
        let kind = kind(arguments)
        return KeyPlan.change(arguments.array(1)) { state throws(CommandError) in
            var hash = try HashValue(state.value, kind)
            let reply = try body(&hash)
            if hash.isChanged {
                if hash.fields.isEmpty {
                    state.remove()
                } else {
                    try state.replace(hash.bytes, kind)
                }
            }
            return reply
        }
    }
}

extension KeyOperation {
    static func fields(_ names: [ByteBuffer]) -> KeyOperation {
        .read { state throws(CommandError) -> Reply in
            var hash = try HashValue(state.value)
            if names.count > 8 {
                hash.buildIndex()
            }
            return .list(names.map { .value(hash[$0]) })
        }
    }

    /// Sets fields of a hash and keeps its expiry. `reply` receives the number of fields that were added.
    static func setFields(
        _ fields: [(ByteBuffer, ByteBuffer)],
        of kind: CollectionType = .hash,
        _ reply: @escaping @Sendable (Int) -> Reply
    ) -> KeyOperation {
        .change { state throws(CommandError) -> Reply in
            var hash = try HashValue(state.value, kind)
            var added = 0
            for (name, value) in fields where hash.set(name, value) {
                added += 1
            }
            // Adding members that are already in the set changes nothing, so the write is skipped.
            if added > 0 || kind != .set {
                try state.replace(hash.bytes, kind)
            }
            return reply(added)
        }
    }
}
