internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheTransport

/// The list commands. Only the commands needed by locks and rate limiters are supported.
extension Command {
    static let lists: [Command] = [
        Command("LPUSH", -3, .list, [.write, .fast], keys: .one, "Prepends elements to a list and returns its length.", .keys(push)),
        Command("RPUSH", -3, .list, [.write, .fast], keys: .one, "Appends elements to a list and returns its length.", .keys(push)),
        Command("LPOP", -2, .list, [.write, .fast], keys: .one, "Removes and returns the first elements of a list.", .keys(pop)),
        Command("RPOP", -2, .list, [.write, .fast], keys: .one, "Removes and returns the last elements of a list.", .keys(pop)),
        Command("LLEN", 2, .list, [.readonly, .fast], keys: .one, "Returns the length of a list.", .keys(llen)),
        Command("LINDEX", 3, .list, [.readonly], keys: .one, "Returns a list element. Negative indexes count from the end.", .keys(lindex)),
        Command("LRANGE", 4, .list, [.readonly], keys: .one, "Returns a range of list elements.", .keys(lrange)),
        Command("LTRIM", 4, .list, [.write], keys: .one, "Trims a list to a range.", .keys(ltrim)),
        Command(
            "BLPOP",
            -3,
            .list,
            [.write, .isForbiddenInMulti],
            keys: .allButLast,
            "Pops from the first non-empty list, blocking up to a timeout in seconds. 0 blocks indefinitely.",
            .work(blpop)
        ),
    ]

    private static func read(_ arguments: Arguments, _ body: @escaping @Sendable ([ByteBuffer]) -> Reply) -> KeyPlan {
        KeyPlan.read(arguments.array(1)) { state throws(CommandError) in body(try CollectionType.list.elements(of: state.value)) }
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
                try state.replace(CollectionType.list.value(of: list), .list)
            }
            return reply
        }
    }

    private static func isLeft(_ arguments: Arguments) -> Bool {
        arguments.withBytes(0) { Arguments.uppercased($0[0]) == UInt8(ascii: "L") }
    }

    private static func push(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let elements = (2..<arguments.count).map { arguments.buffer($0) }
        let isLeft = isLeft(arguments)
        return change(arguments.array(1)) { list in
            list = isLeft ? elements.reversed() + list : list + elements
            return .integer(Int64(list.count))
        }
    }

    private static func pop(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        guard arguments.count <= 3 else {
            throw .wrongCount(arguments.text(0))
        }
        guard arguments.count == 3 else {
            return pop(arguments.array(1), isLeft: isLeft(arguments))
        }
        guard let count = arguments.integer(2), count >= 0 else {
            throw CommandError("ERR value is out of range, must be positive")
        }
        let isLeft = isLeft(arguments)
        return change(arguments.array(1)) { list in
            if list.isEmpty {
                return .nullList
            }
            let popped = isLeft ? Array(list.prefix(Int(count))) : list.suffix(Int(count)).reversed()
            if isLeft {
                list.removeFirst(popped.count)
            } else {
                list.removeLast(popped.count)
            }
            return .list(popped.map { .bytes($0) })
        }
    }

    private static func pop(_ key: [UInt8], isLeft: Bool) -> KeyPlan {
        change(key) { list in
            if list.isEmpty {
                return .null
            }
            return .bytes(isLeft ? list.removeFirst() : list.removeLast())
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
        return read(arguments) { .list($0[range.of($0.count)].map { .bytes($0) }) }
    }

    private static func ltrim(_ arguments: Arguments) throws(CommandError) -> KeyPlan {
        let range = try IndexRange(arguments)
        return change(arguments.array(1)) { list in
            list = Array(list[range.of(list.count)])
            return .ok
        }
    }

    /// The maximum number of keys in one `BLPOP`. The limit exists because every key is polled ten times per second.
    private static let blockingKeysMax = 64

    /// Returns a command that pops from the first non-empty list. Its reply is null if all lists are empty.
    private static func popFirst(of keys: [DatabaseKey]) -> AtomicCommand {
        AtomicCommand(
            keys: keys,
            body: { space throws(AtomicCommand.Interruption) in
                for key in keys {
                    let reply = try space.run(pop(key.bytes, isLeft: true), in: key.database)
                    if reply != .null {
                        return reply.isError ? reply : .list([.bytes(ByteBuffer(bytes: key.bytes)), reply])
                    }
                }
                return .null
            }
        )
    }

    /// Implements `BLPOP` by polling, because the element may be pushed through any peer.
    private static func blpop(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        guard arguments.count - 2 <= blockingKeysMax else {
            throw CommandError("ERR BLPOP takes at most \(blockingKeysMax) keys")
        }
        let keys = (1..<arguments.count - 1).map { arguments.array($0) }
        let id = session.id
        guard let seconds = Double(arguments.text(arguments.count - 1)), abs(seconds) < 1e9 else {
            throw CommandError("ERR timeout is not a float or out of range")
        }
        guard seconds >= 0 else {
            throw CommandError("ERR timeout is negative")
        }
        let command = popFirst(of: keys.map { DatabaseKey($0, in: session.database) })
        let deadline = seconds == 0 ? Int64.max : ClusterClock.monotonicNanoseconds + Int64(seconds * 1e9)
        // As in Redis, the client's later commands wait for this one, regardless of their keys.
        return .task(.all) {
            var pause: Int64 = 5_000_000
            while true {
                guard !Task.isCancelled, server.clients.withLock({ $0[id] != nil }) else {
                    return .error("TRYAGAIN the server is stopping")
                }
                let reply = await AtomicRunner.run(command, on: server)
                if reply != .null {
                    return reply
                }
                let remaining = deadline - ClusterClock.monotonicNanoseconds
                guard remaining > 0 else { return .nullList }
                try? await ClusterClock.sleep(for: .nanoseconds(min(pause, remaining)))
                pause = min(2 * pause, 100_000_000)
            }
        }
    }
}

/// The inclusive start and stop indices that follow the key in commands such as `LRANGE`. Negative indices count from the end.
struct IndexRange: Sendable {
    private let first: Int64
    private let last: Int64

    init(_ arguments: Arguments) throws(CommandError) {
        guard let first = arguments.integer(2), let last = arguments.integer(3) else { throw .notInteger }
        self.first = first
        self.last = last
    }

    func of(_ count: Int) -> Range<Int> {
        func position(_ index: Int64) -> Int {
            Int(max(0, min(Int64(count), index < 0 ? Int64(count) + max(index, -Int64(count) - 1) : index)))
        }
        let start = position(first)
        let end = last < -Int64(count) ? 0 : min(count, position(last) + 1)
        return start..<max(start, end)
    }
}
