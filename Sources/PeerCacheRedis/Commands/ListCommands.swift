internal import NIOCore

/// The list commands. Only the commands needed by locks and rate limiters are supported.
extension Command {
    static let lists: [Command] = [
        Command(
            "LPUSH",
            arity: .atLeast(3),
            .list,
            [.write, .fast],
            keys: .one,
            "Prepends elements to a list and returns its length.",
            .keys(push)
        ),
        Command(
            "RPUSH",
            arity: .atLeast(3),
            .list,
            [.write, .fast],
            keys: .one,
            "Appends elements to a list and returns its length.",
            .keys(push)
        ),
        Command(
            "LPOP",
            arity: .atLeast(2),
            .list,
            [.write, .fast],
            keys: .one,
            "Removes and returns the first elements of a list.",
            .keys(pop)
        ),
        Command(
            "RPOP",
            arity: .atLeast(2),
            .list,
            [.write, .fast],
            keys: .one,
            "Removes and returns the last elements of a list.",
            .keys(pop)
        ),
        Command("LLEN", arity: .exactly(2), .list, [.readonly, .fast], keys: .one, "Returns the length of a list.", .keys(llen)),
        Command(
            "LINDEX",
            arity: .exactly(3),
            .list,
            [.readonly],
            keys: .one,
            "Returns a list element. Negative indexes count from the end.",
            .keys(lindex)
        ),
        Command("LRANGE", arity: .exactly(4), .list, [.readonly], keys: .one, "Returns a range of list elements.", .keys(lrange)),
        Command("LTRIM", arity: .exactly(4), .list, [.write], keys: .one, "Trims a list to a range.", .keys(ltrim)),
        Command(
            "BLPOP",
            arity: .atLeast(3),
            .list,
            [.write, .forbiddenInMulti],
            keys: .allButLast,
            "Pops from the first non-empty list, blocking up to a timeout in seconds. 0 blocks indefinitely.",
            .work(blpop)
        ),
    ]

    private static func read(_ arguments: Arguments, _ body: @escaping @Sendable ([ByteBuffer]) -> Reply) -> KeyPlan {
        KeyPlan.read(arguments.array(1)) { state throws(CommandError) in
            let list = try CollectionType.list.elements(of: state.value)
            return body(list)
        }
    }

    /// Returns a plan that modifies a list. The list is only written if `body` changes the number of elements.
    private static func change(_ key: [UInt8], _ body: @escaping @Sendable (inout [ByteBuffer]) -> Reply) -> KeyPlan {
        KeyPlan.change(key) { state throws(CommandError) -> Reply in
            var list = try CollectionType.list.elements(of: state.value)
            let count = list.count
            let reply = body(&list)
            if list.isEmpty, count > 0 {
                state.remove()
            } else if list.count != count {
                state.replace(CollectionType.list.value(of: list))
            }
            return reply
        }
    }

    /// The end of a list on which a command works.
    enum ListEnd: Sendable {
        case left
        case right

        /// Reads the end from the first letter of the command name, as in `LPUSH` and `RPUSH`.
        init(_ arguments: Arguments) {
            let firstLetter = arguments.withBytes(0) { ASCII.uppercased($0[0]) }
            self = firstLetter == UInt8(ascii: "L") ? .left : .right
        }
    }

    private static func push(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let elements = (2..<arguments.count).map { arguments.buffer($0) }
        let end = ListEnd(arguments)
        return change(arguments.array(1)) { list in
            switch end {
            case .left:
                list.insert(contentsOf: elements.reversed(), at: 0)
            case .right:
                list.append(contentsOf: elements)
            }
            return .integer(Int64(list.count))
        }
    }

    private static func pop(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard arguments.count <= 3 else {
            throw .wrongCount(arguments.text(0))
        }
        let end = ListEnd(arguments)
        guard arguments.count == 3 else {
            return pop(arguments.array(1), from: end)
        }
        guard let count = arguments.integer(2), count >= 0 else {
            throw CommandError("ERR value is out of range, must be positive")
        }

        return change(arguments.array(1)) { list in
            if list.isEmpty {
                return .nullList
            }
            let popped: [ByteBuffer]
            switch end {
            case .left:
                popped = Array(list.prefix(Int(count)))
                list.removeFirst(popped.count)
            case .right:
                popped = list.suffix(Int(count)).reversed()
                list.removeLast(popped.count)
            }
            return .list(popped.map { .bytes($0) })
        }
    }

    static func pop(_ key: [UInt8], from end: ListEnd) -> KeyPlan {
        change(key) { list in
            if list.isEmpty {
                return .null
            }
            switch end {
            case .left:
                return .bytes(list.removeFirst())
            case .right:
                return .bytes(list.removeLast())
            }
        }
    }

    private static func llen(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        read(arguments) { .integer(Int64($0.count)) }
    }

    private static func lindex(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard let index = arguments.integer(2) else { throw .notInteger }
        return read(arguments) { list in
            let position = index < 0 ? Int64(list.count) + index : index
            return list.indices.contains(Int(position)) ? .bytes(list[Int(position)]) : .null
        }
    }

    private static func lrange(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try IndexRange(arguments)
        return read(arguments) { list in
            let selected = list[range.of(list.count)]
            return .list(selected.map { .bytes($0) })
        }
    }

    private static func ltrim(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try IndexRange(arguments)
        return change(arguments.array(1)) { list in
            list = Array(list[range.of(list.count)])
            return .ok
        }
    }

}
