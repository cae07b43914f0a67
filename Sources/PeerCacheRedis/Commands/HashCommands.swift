internal import NIOCore

/// The commands for hashes. The commands for sets and sorted sets share several of these implementations.
extension Command {
    /// A negative count lets `HRANDFIELD` repeat fields, so the size of the hash does not bound the reply. This limit does.
    private static let repeatedFieldsEnd: Int64 = 65_536

    static let hashes: [Command] = [
        Command(
            "HSET",
            arity: .atLeast(4),
            .hash,
            [.write, .fast],
            keys: .one,
            "Sets hash fields and returns how many are new.",
            .keys(hset)
        ),
        Command("HMSET", arity: .atLeast(4), .hash, [.write, .fast], keys: .one, "Sets hash fields.", .keys(hset)),
        Command("HGET", arity: .exactly(3), .hash, [.readonly, .fast], keys: .one, "Returns the value of a hash field.", .keys(hget)),
        Command(
            "HMGET",
            arity: .atLeast(3),
            .hash,
            [.readonly, .fast],
            keys: .one,
            "Returns the values of several hash fields.",
            .keys(hmget)
        ),
        Command("HGETALL", arity: .exactly(2), .hash, [.readonly], keys: .one, "Returns all fields and values of a hash.", hgetall),
        Command("HDEL", arity: .atLeast(3), .hash, [.write, .fast], keys: .one, "Removes fields from a hash.", .keys(hdel)),
        Command(
            "HEXISTS",
            arity: .exactly(3),
            .hash,
            [.readonly, .fast],
            keys: .one,
            "Returns whether a hash field exists.",
            .keys(hexists)
        ),
        Command("HLEN", arity: .exactly(2), .hash, [.readonly, .fast], keys: .one, "Returns the number of fields in a hash.", hlen),
        Command("HKEYS", arity: .exactly(2), .hash, [.readonly], keys: .one, "Returns all field names of a hash.", hkeys),
        Command("HVALS", arity: .exactly(2), .hash, [.readonly], keys: .one, "Returns all values of a hash.", hvals),
        Command(
            "HSTRLEN",
            arity: .exactly(3),
            .hash,
            [.readonly, .fast],
            keys: .one,
            "Returns the length of a hash field's value.",
            .keys(hstrlen)
        ),
        Command("HSETNX", arity: .exactly(4), .hash, [.write, .fast], keys: .one, "Sets a hash field unless it exists.", .keys(hsetnx)),
        Command("HINCRBY", arity: .exactly(4), .hash, [.write, .fast], keys: .one, "Increments an integer hash field.", .keys(hincrby)),
        Command(
            "HINCRBYFLOAT",
            arity: .exactly(4),
            .hash,
            [.write, .fast],
            keys: .one,
            "Increments a floating-point hash field.",
            .keys(hincrbyfloat)
        ),
        Command(
            "HRANDFIELD",
            arity: .atLeast(2),
            .hash,
            [.readonly],
            keys: .one,
            "Returns random fields. Supports WITHVALUES.",
            .keys(hrandfield)
        ),
        Command(
            "HSCAN",
            arity: .atLeast(3),
            .hash,
            [.readonly],
            keys: .one,
            "Returns all fields in one reply. Supports MATCH, COUNT and NOVALUES.",
            .keys(hscan)
        ),
    ]

    /// Infers the collection type from the first letter of the command name, because sets and sorted sets reuse the hash commands.
    private static func collectionType(of arguments: Arguments) -> CollectionType {
        switch arguments.withBytes(0, { ASCII.uppercased($0[0]) }) {
        case UInt8(ascii: "S"):
            .set
        case UInt8(ascii: "Z"):
            .zset
        default:
            .hash
        }
    }

    static func read(_ arguments: Arguments, _ body: @escaping @Sendable (HashValue) -> Reply) -> KeyPlan {
        let kind = collectionType(of: arguments)
        return KeyPlan.read(arguments.array(1)) { state throws(CommandError) in
            let hash = try HashValue(state.value, kind)
            return body(hash)
        }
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
        let operation = KeyOperation.setFields(fields) { addedCount in isHMSET ? .ok : .integer(Int64(addedCount)) }
        return KeyPlan(arguments.array(1), operation)
    }

    private static func hget(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let name = arguments.buffer(2)
        return read(arguments) { .value($0[name]) }
    }

    private static func hmget(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan(arguments.array(1), .fields(names(arguments)))
    }

    private static let hgetall = read { hash in .map(hash.fields.flatMap(\.replies)) }
    private static let hkeys = read { hash in .list(hash.nameReplies) }
    private static let hvals = read { hash in .list(hash.fields.map { .bytes($0.value) }) }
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
        let options = try ScanOptions(arguments, scanning: .fields)
        let hasValues = options.wantsValues && collectionType(of: arguments) != .set
        return read(arguments) { hash in
            // All fields share one budget of comparisons.
            var stepsLeft = Glob.stepsMax
            var fields = hash.fields
            if let glob = options.glob {
                fields = []
                for field in hash.fields {
                    let isMatch = glob.matches(Array(field.name.readableBytesView), &stepsLeft)
                    if isMatch {
                        fields.append(field)
                    }
                }
            }
            if stepsLeft < 0 {
                return .error("ERR the pattern needs more than \(Glob.stepsMax) comparisons. Use a shorter one")
            }

            let items = hasValues ? fields.flatMap(\.replies) : fields.map { Reply.bytes($0.name) }
            let finalCursor = Reply.string("0")
            return .list([finalCursor, .list(items)])
        }
    }

    /// Implements `HRANDFIELD` and `SRANDMEMBER`. If the count is negative, the same field may be returned more than once.
    static func hrandfield(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard arguments.count > 2 else {
            return read(arguments) { .value($0.fields.randomElement()?.name) }
        }
        guard let count = arguments.integer(2) else { throw .notInteger }
        let hasValues = arguments.count == 4 && arguments.has("WITHVALUES", at: 3)
        guard arguments.count == 3 || hasValues else { throw .syntax }
        guard count > -repeatedFieldsEnd else {
            throw CommandError("ERR value is out of range")
        }

        return read(arguments) { hash in
            let fields: [HashValue.Field]
            if count < 0 {
                fields = (0..<Int(-count)).compactMap { _ in hash.fields.randomElement() }
            } else {
                fields = Array(hash.fields.shuffled().prefix(Int(count)))
            }
            guard hasValues else {
                return .list(fields.map { .bytes($0.name) })
            }
            return .pairs(fields.flatMap(\.replies))
        }
    }

    private static func hsetnx(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let value = arguments.buffer(3)
        return changeField(arguments) { old throws(CommandError) in
            guard old == nil else { return FieldChange(newValue: nil, reply: .integer(0)) }
            return FieldChange(newValue: value, reply: .integer(1))
        }
    }

    private static func hincrby(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard let number = arguments.integer(3) else { throw .notInteger }
        return changeField(arguments) { old throws(CommandError) in
            var oldNumber: Int64 = 0
            if let old {
                guard let parsed = old.withUnsafeReadableBytes(Arguments.integer) else {
                    throw CommandError("ERR hash value is not an integer")
                }
                oldNumber = parsed
            }
            let sum = try CheckedArithmetic.sum(oldNumber, number)
            return FieldChange(newValue: ByteBuffer(string: String(sum)), reply: .integer(sum))
        }
    }

    private static func hincrbyfloat(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let increment = arguments.text(3)
        if let number = Double(increment), !number.isFinite {
            throw CommandError("ERR value is NaN or Infinity")
        }
        // Reject an invalid increment before the key is read.
        _ = try CheckedArithmetic.sum("0", increment)

        return changeField(arguments) { old throws(CommandError) in
            do throws(CommandError) {
                let sum = try CheckedArithmetic.sum(old.map { String(buffer: $0) } ?? "0", increment)
                return FieldChange(newValue: ByteBuffer(string: sum), reply: .string(sum))
            } catch {
                throw error == .notDecimal ? CommandError("ERR hash value is not a float") : error
            }
        }
    }

    /// What a command does to one field, and what it replies.
    private struct FieldChange {
        /// The field's new value, or nil to keep the field unchanged.
        let newValue: ByteBuffer?
        let reply: Reply
    }

    /// Returns a plan that updates one field.
    /// - Parameter change: Receives the field's current value, or nil if the field does not exist.
    private static func changeField(
        _ arguments: Arguments,
        _ change: @escaping @Sendable (ByteBuffer?) throws(CommandError) -> FieldChange
    ) -> KeyPlan {
        let name = arguments.buffer(2)
        return Self.change(arguments) { hash throws(CommandError) in
            let result = try change(hash[name])
            if let value = result.newValue {
                _ = hash.set(name, value)
            }
            return result.reply
        }
    }

    static func hdel(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let names = Set(names(arguments))
        return change(arguments) { hash throws(CommandError) in
            let removedCount = hash.remove(names)
            return .integer(Int64(removedCount))
        }
    }

    static func change(_ arguments: Arguments, _ body: @escaping @Sendable (inout HashValue) throws(CommandError) -> Reply) -> KeyPlan {
        let kind = collectionType(of: arguments)
        return KeyPlan.change(arguments.array(1)) { state throws(CommandError) in
            var hash = try HashValue(state.value, kind)
            let reply = try body(&hash)
            guard hash.isChanged else { return reply }

            if hash.fields.isEmpty {
                state.remove()
            } else {
                state.replace(hash.bytes)
            }
            return reply
        }
    }
}

extension KeyOperation {
    static func fields(_ names: [ByteBuffer]) -> KeyOperation {
        .read { state throws(CommandError) -> Reply in
            var hash = try HashValue(state.value)
            hash.prepareForLookups(count: names.count)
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
            for (name, value) in fields {
                let isNew = hash.set(name, value)
                if isNew {
                    added += 1
                }
            }
            // Adding members that are already in the set changes nothing, so the write is skipped.
            if added > 0 || kind != .set {
                state.replace(hash.bytes)
            }
            return reply(added)
        }
    }
}
