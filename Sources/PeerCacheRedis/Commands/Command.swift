/// The definition of a Redis command, which consists of its name, its syntax and its implementation. The reply to `COMMAND`, the arity
/// check and the command reference in the manual are derived from these definitions.
final class Command: Sendable {
    enum Group: String, Sendable, CaseIterable {
        case connection
        case server
        case generic
        case string
        case hash
        case list
        case set
        case scripting
        case transactions
        case sortedSet = "sorted-set"
    }

    enum Flag: String, Sendable {
        case write
        case readonly
        case fast
        case allowedBeforeAuth = "no_auth"
        case isForbiddenInMulti = "no_multi"
    }

    /// The positions of the keys among the arguments. The command name is at index 0, and a negative `last` counts from the end.
    struct Keys: Sendable {
        var first = 0
        var last = 0
        var step = 0

        static let none = Keys()
        static let one = Keys(first: 1, last: 1, step: 1)
        static let two = Keys(first: 1, last: 2, step: 1)
        static let all = Keys(first: 1, last: -1, step: 1)
        static let allButLast = Keys(first: 1, last: -2, step: 1)
        static let pairs = Keys(first: 1, last: -1, step: 2)

        func indices(count: Int) -> StrideTo<Int> {
            step == 0 ? stride(from: 0, to: 0, by: 1) : stride(from: first, to: (last < 0 ? count + last : last) + 1, by: step)
        }
    }

    enum Action: Sendable {
        /// A command that only operates on keys.
        case keys(@Sendable (Arguments) throws(CommandError) -> KeyPlan)
        /// A command whose work also depends on the session or the server.
        case work(@Sendable (Arguments, inout Session, RedisServer) throws(CommandError) -> Work)
        /// A command that reads or changes the session and replies immediately.
        case session(@Sendable (Arguments, inout Session, RedisServer) throws(CommandError) -> Reply)
        /// An asynchronous command that does not involve any particular key.
        case server(@Sendable (Arguments, Session, RedisServer) async throws -> Reply)
        /// An asynchronous command that involves all keys. It never runs concurrently with the same client's other key commands.
        case database(@Sendable (Arguments, Session, RedisServer) async throws -> Reply)
        case multi
        case exec
        case discard
        case quit
        case reset
    }

    /// The command name in uppercase.
    let name: String
    let nameBytes: [UInt8]
    /// The number of arguments, including the name. A negative arity of -n means at least n arguments.
    let arity: Int
    let group: Group
    let flags: [Flag]
    let keys: Keys
    /// A human-readable description for the manual and for clients that display help.
    let summary: String
    let action: Action
    /// Whether the command overwrites the key's value. If such a command fails because an argument is too large, the old value is removed.
    let overwritesValue: Bool

    init(
        _ name: String,
        _ arity: Int,
        _ group: Group,
        _ flags: [Flag],
        keys: Keys = .none,
        overwritesValue: Bool = false,
        _ summary: String,
        _ action: Action
    ) {
        self.name = name
        self.arity = arity
        self.group = group
        self.flags = flags
        self.keys = keys
        self.summary = summary
        self.action = action
        self.overwritesValue = overwritesValue
        nameBytes = Array(name.utf8)
    }

    func acceptsArgumentCount(count: Int) -> Bool {
        arity < 0 ? count >= -arity : count == arity
    }
}

extension Command {
    /// Returns the reply to a command's `HELP` subcommand, or throws the unknown-subcommand error for any other subcommand.
    static func help(_ arguments: Arguments, _ forms: String...) throws(CommandError) -> Reply {
        let name = arguments.text(0).uppercased()
        guard arguments.has("HELP", at: 1), arguments.count == 2 else {
            throw CommandError(
                "ERR unknown subcommand or wrong number of arguments for '\(String(arguments.text(1).unicodeScalars.prefix(128)))'. "
                    + "Try \(name) HELP."
            )
        }
        return .list((["\(name) <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"] + forms + ["HELP"]).map { .status($0) })
    }
}

/// The table of supported commands, with case-insensitive lookup by name.
struct CommandTable: Sendable {
    static let all = CommandTable(
        Command.connection + Command.server + Command.generic + Command.strings + Command.hashes + Command.lists + Command.sets
            + Command.scripting + Command.transactions
    )

    let commands: [Command]
    /// A hash table with linear probing. Each element is a position in `commands` plus one, so that 0 can mark an empty bucket.
    private var buckets = [UInt8](repeating: 0, count: 256)

    private init(_ commands: [Command]) {
        self.commands = commands
        for (index, command) in commands.enumerated() {
            var bucket = command.nameBytes.withUnsafeBytes(Self.bucketIndex)
            while buckets[bucket] != 0 {
                bucket = (bucket + 1) & 255
            }
            buckets[bucket] = UInt8(index + 1)
        }
    }

    private static func bucketIndex(_ name: UnsafeRawBufferPointer) -> Int {
        var hash = UInt32(2_166_136_261)
        for byte in name {
            hash = (hash ^ UInt32(Arguments.uppercased(byte))) &* 16_777_619
        }
        return Int((hash >> 16) ^ hash) & 255
    }

    func find(_ name: UnsafeRawBufferPointer) -> Command? {
        guard 1...32 ~= name.count else { return nil }
        var bucket = Self.bucketIndex(name)
        while buckets[bucket] != 0 {
            let command = commands[Int(buckets[bucket]) - 1]
            let known = command.nameBytes
            if known.count == name.count, known.indices.allSatisfy({ known[$0] == Arguments.uppercased(name[$0]) }) {
                return command
            }
            bucket = (bucket + 1) & 255
        }
        return nil
    }

    func find(_ name: String) -> Command? {
        Array(name.utf8).withUnsafeBytes { find($0) }
    }
}
