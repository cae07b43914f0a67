internal import NIOCore

/// The commands for strings, including those that treat a string as a number.
extension Command {
    static let strings: [Command] = [
        Command("GET", arity: .exactly(2), .string, [.readonly, .fast], keys: .one, "Returns the value of a key.", .keys(get)),
        Command(
            "SET",
            arity: .atLeast(3),
            .string,
            [.write],
            keys: .one,
            "Stores a value. Supports EX, PX, EXAT, PXAT, KEEPTTL, NX, XX and GET.",
            .keys(set)
        ),
        Command(
            "SETEX",
            arity: .exactly(4),
            .string,
            [.write],
            keys: .one,
            "Stores a value with a TTL in seconds.",
            setex(.seconds, "setex")
        ),
        Command(
            "PSETEX",
            arity: .exactly(4),
            .string,
            [.write],
            keys: .one,
            "Stores a value with a TTL in milliseconds.",
            setex(.milliseconds, "psetex")
        ),
        Command("SETNX", arity: .exactly(3), .string, [.write, .fast], keys: .one, "Stores a value unless the key exists.", .keys(setnx)),
        Command(
            "GETSET",
            arity: .exactly(3),
            .string,
            [.write, .fast],
            keys: .one,
            "Stores a value and returns the old one.",
            .keys(getset)
        ),
        Command("GETDEL", arity: .exactly(2), .string, [.write, .fast], keys: .one, "Removes a key and returns its value.", .keys(getdel)),
        Command(
            "GETEX",
            arity: .atLeast(2),
            .string,
            [.write, .fast],
            keys: .one,
            "Returns a value and sets its expiry: EX, PX, EXAT, PXAT or PERSIST.",
            .keys(getex)
        ),
        Command("MGET", arity: .atLeast(2), .string, [.readonly, .fast], keys: .all, "Returns the values of several keys.", .keys(mget)),
        Command("MSET", arity: .atLeast(3), .string, [.write], keys: .pairs, "Stores several values.", .keys(mset)),
        Command("INCR", arity: .exactly(2), .string, [.write, .fast], keys: .one, "Increments an integer by one.", .keys(incr)),
        Command("DECR", arity: .exactly(2), .string, [.write, .fast], keys: .one, "Decrements an integer by one.", .keys(decr)),
        Command("INCRBY", arity: .exactly(3), .string, [.write, .fast], keys: .one, "Increments an integer by an amount.", .keys(incrby)),
        Command("DECRBY", arity: .exactly(3), .string, [.write, .fast], keys: .one, "Decrements an integer by an amount.", .keys(decrby)),
        Command("APPEND", arity: .exactly(3), .string, [.write, .fast], keys: .one, "Appends to a value.", .keys(append)),
        Command(
            "INCRBYFLOAT",
            arity: .exactly(3),
            .string,
            [.write, .fast],
            keys: .one,
            "Increments a floating-point number.",
            .keys(incrbyfloat)
        ),
        Command("STRLEN", arity: .exactly(2), .string, [.readonly, .fast], keys: .one, "Returns the length of a value.", .keys(strlen)),
        Command(
            "GETRANGE",
            arity: .exactly(4),
            .string,
            [.readonly],
            keys: .one,
            "Returns a substring. Negative offsets count from the end.",
            .keys(getrange)
        ),
        Command("SUBSTR", arity: .exactly(4), .string, [.readonly], keys: .one, "Same as GETRANGE.", .keys(getrange)),
        Command("SETRANGE", arity: .exactly(4), .string, [.write], keys: .one, "Overwrites part of a value.", .keys(setrange)),
        Command(
            "MSETNX",
            arity: .atLeast(3),
            .string,
            [.write],
            keys: .pairs,
            "Stores several values if none of the keys exists.",
            .work(msetnx)
        ),
    ]

    // MARK: Reading

    /// Reads a value for `MGET`, which returns null instead of an error if the key holds a collection.
    private static let valueOrNull = KeyOperation.read { state throws(CommandError) -> Reply in
        guard let value = state.value, CollectionType(of: value) == nil else { return .null }
        return .bytes(value)
    }

    private static let length = KeyOperation.read { state throws(CommandError) -> Reply in
        let length = try state.string()?.readableBytes ?? 0
        return .integer(Int64(length))
    }

    private static func get(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan(arguments.array(1), .text)
    }

    private static func strlen(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan(arguments.array(1), length)
    }

    private static func mget(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let steps = (1..<arguments.count).map { KeyStep(key: arguments.array($0), operation: valueOrNull) }
        return KeyPlan(steps, .list)
    }

    private static func getdel(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan.change(arguments.array(1)) { state throws(CommandError) in
            guard let value = try state.string() else { return .null }
            state.remove()
            return .bytes(value)
        }
    }

    private static func getex(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard arguments.count > 2 else {
            return try get(arguments)
        }
        var ttl: Duration?
        var index = 2
        if !arguments.has("PERSIST", at: 2) {
            guard let parsedTTL = try Expiry.option(arguments, &index, "getex") else { throw .syntax }
            ttl = parsedTTL
        }
        guard index == arguments.count - 1 else { throw .syntax }
        return KeyPlan.change(arguments.array(1)) { [ttl] state throws(CommandError) in
            guard let value = try state.string() else { return .null }
            if let ttl {
                state.expire(after: ttl)
            } else {
                state.persist()
            }
            return .bytes(value)
        }
    }

    private static func getrange(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try IndexRange(arguments)
        return KeyPlan.read(arguments.array(1)) { state throws(CommandError) in
            guard let value = try state.string() else {
                return .string("")
            }
            let range = range.of(value.readableBytes)
            return .value(value.getSlice(at: value.readerIndex + range.lowerBound, length: range.count))
        }
    }

    // MARK: Writing

    private static func set(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let key = arguments.array(1)
        let value = arguments.buffer(2)
        let options = try SetOptions(arguments)
        if options.isPlainWrite {
            return KeyPlan(key, .store(value, ttl: options.ttl))
        }

        return KeyPlan.change(key) { state throws(CommandError) in
            let old: Reply = options.returnsOldValue ? .value(try state.string()) : .null
            guard options.allowsWrite(keyExists: state.exists) else { return old }

            if options.keepsTTL {
                state.replace(value)
            } else {
                state.store(value, ttl: options.ttl)
            }
            return options.returnsOldValue ? old : .ok
        }
    }

    private static func setex(_ unit: Expiry.Unit, _ command: String) -> Action {
        .keys { arguments throws(CommandError) in
            let ttl = try Expiry.ttl(arguments, at: 2, unit, command)
            let key = arguments.array(1)
            let value = arguments.buffer(3)
            return KeyPlan(key, .store(value, ttl: ttl))
        }
    }

    private static func setnx(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan(arguments.array(1), .storeIfAbsent(arguments.buffer(2), ttl: nil, replyIfStored: .integer(1), replyIfPresent: .integer(0)))
    }

    private static func getset(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let value = arguments.buffer(2)
        return KeyPlan.change(arguments.array(1)) { state throws(CommandError) in
            let old = Reply.value(try state.string())
            state.store(value, ttl: nil)
            return old
        }
    }

    /// Returns whether every key has a value. The count is then odd, because it includes the command's name.
    private static func hasWholePairs(_ arguments: Arguments) -> Bool {
        arguments.count % 2 == 1
    }

    private static func mset(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard hasWholePairs(arguments) else {
            throw .wrongCount("mset")
        }
        let steps = stride(from: 1, to: arguments.count, by: 2).map { index in
            KeyStep(key: arguments.array(index), operation: .store(arguments.buffer(index + 1), ttl: nil))
        }
        return KeyPlan(steps, .ok)
    }

    private static func msetnx(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        guard hasWholePairs(arguments) else {
            throw .wrongCount("msetnx")
        }
        let plan = try mset(arguments)
        let database = session.database
        let keys = plan.steps.map { DatabaseKey($0.key, in: database) }
        return .atomic(
            AtomicCommand(
                keys: keys,
                needsValues: false,
                body: { space throws(AtomicCommand.Interruption) in
                    for key in keys {
                        let exists = try space.update(key) { $0.exists }
                        guard !exists else { return .integer(0) }
                    }
                    let reply = try space.run(plan, in: database)
                    return reply.isError ? reply : .integer(1)
                }
            )
        )
    }

    private static func setrange(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard let offset = arguments.integer(2) else { throw .notInteger }
        guard offset >= 0 else {
            throw CommandError("ERR offset is out of range")
        }
        let patch = arguments.buffer(3)
        return KeyPlan.change(arguments.array(1)) { state throws(CommandError) in
            var value = try state.string() ?? ByteBuffer()
            guard patch.readableBytes > 0 else {
                return .integer(Int64(value.readableBytes))
            }
            guard offset <= Int64(state.limits.valueBytesMax - patch.readableBytes) else {
                throw CommandError("ERR string exceeds maximum allowed size, which is \(state.limits.valueBytesMax) bytes here")
            }
            value.overwrite(at: Int(offset), with: patch)
            state.replace(value)
            return .integer(Int64(value.readableBytes))
        }
    }

    private static func append(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let suffix = arguments.buffer(2)
        return KeyPlan.change(arguments.array(1)) { state throws(CommandError) in
            var value = try state.string() ?? ByteBuffer()
            value.writeImmutableBuffer(suffix)
            state.replace(value)
            return .integer(Int64(value.readableBytes))
        }
    }

    // MARK: Numbers

    private static func incr(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan(arguments.array(1), .add(1))
    }

    private static func decr(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        KeyPlan(arguments.array(1), .add(-1))
    }

    private static func incrby(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard let number = arguments.integer(2) else { throw .notInteger }
        return KeyPlan(arguments.array(1), .add(number))
    }

    private static func decrby(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard let number = arguments.integer(2) else { throw .notInteger }
        guard number != .min else {
            throw CommandError("ERR decrement would overflow")
        }
        return KeyPlan(arguments.array(1), .add(-number))
    }

    private static func incrbyfloat(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let increment = arguments.text(2)
        // Reject an invalid increment before the key is read.
        _ = try CheckedArithmetic.sum("0", increment)
        return KeyPlan.change(arguments.array(1)) { state throws(CommandError) in
            let old = try state.string().map { String(buffer: $0) }
            let sum = try CheckedArithmetic.sum(old ?? "0", increment)
            state.replace(ByteBuffer(string: sum))
            return .string(sum)
        }
    }
}

extension KeyOperation {
    static func storeIfAbsent(_ value: ByteBuffer, ttl: Duration?, replyIfStored: Reply, replyIfPresent: Reply) -> KeyOperation {
        .change { state throws(CommandError) -> Reply in
            if state.exists {
                return replyIfPresent
            }
            state.store(value, ttl: ttl)
            return replyIfStored
        }
    }

    /// Adds to an integer value and keeps its expiry. A missing key counts as 0.
    static func add(_ number: Int64) -> KeyOperation {
        .change { state throws(CommandError) -> Reply in
            let old = try state.string()?.parseInteger() ?? 0
            let sum = try CheckedArithmetic.sum(old, number)
            state.replace(ByteBuffer(string: String(sum)))
            return .integer(sum)
        }
    }
}

extension ByteBuffer {
    /// Writes `patch` at an offset into the readable bytes. If the offset is past their end, the gap is filled with zeros.
    fileprivate mutating func overwrite(at offset: Int, with patch: ByteBuffer) {
        let gap = offset - readableBytes
        if gap > 0 {
            writeRepeatingByte(0, count: gap)
        }
        setBuffer(patch, at: readerIndex + offset)
        let end = readerIndex + offset + patch.readableBytes
        if end > writerIndex {
            moveWriterIndex(to: end)
        }
    }
}
