/// One command: what it is called, how it may be called, and what it does. `COMMAND`, the check of the number of arguments and the users' page
/// follow from these.
final class Command: Sendable {
    enum Group: String, Sendable, CaseIterable {
        case connection, server, generic, string, hash, list, set, scripting, transactions
        case sortedSet = "sorted-set"
    }

    enum Flag: String, Sendable {
        case write, readonly, fast
        case isForStrangers = "no_auth"
        case isForbiddenInMulti = "no_multi"
    }

    /// Where the keys are among the arguments. The name is number 0; `last` counts from the end when negative.
    struct Keys: Sendable {
        var first = 0, last = 0, step = 0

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
        /// Wants something from keys.
        case keys(@Sendable (Arguments) throws(CommandError) -> KeyPlan)
        /// What is to be done depends on the connection, too.
        case work(@Sendable (Arguments, inout Session, RedisServer) throws(CommandError) -> Work)
        /// Reads or changes what the server knows of the connection.
        case session(@Sendable (Arguments, inout Session, RedisServer) throws(CommandError) -> Reply)
        /// Takes longer, and concerns no single key.
        case server(@Sendable (Arguments, Session, RedisServer) async throws -> Reply)
        /// As `server`; commands of the same client wait for each other, as it concerns all keys.
        case database(@Sendable (Arguments, Session, RedisServer) async throws -> Reply)
        case multi, exec, discard, quit, reset
    }

    /// In upper case.
    let name: String
    let nameBytes: [UInt8]
    /// Arguments, the name among them; negative: at least so many.
    let arity: Int
    let group: Group
    let flags: [Flag]
    let keys: Keys
    /// For people, and for clients that show help.
    let summary: String
    let action: Action
    /// Brings a value that takes the place of the old one.
    let replaces: Bool

    init(
        _ name: String, _ arity: Int, _ group: Group, _ flags: [Flag], keys: Keys = .none, replaces: Bool = false, _ summary: String,
        _ action: Action
    ) {
        (self.name, self.arity, self.group, self.flags, self.keys) = (name, arity, group, flags, keys)
        (self.summary, self.action, self.replaces) = (summary, action, replaces)
        nameBytes = Array(name.utf8)
    }

    func takes(count: Int) -> Bool { arity < 0 ? count >= -arity : count == arity }
}

extension Command {
    /// For commands that have others within them: what `HELP` answers, or the error for one that is unknown.
    static func help(_ arguments: Arguments, _ forms: String...) throws(CommandError) -> Reply {
        let name = arguments.text(0).uppercased()
        guard arguments.has("HELP", at: 1), arguments.count == 2 else {
            throw CommandError(
                "ERR unknown subcommand or wrong number of arguments for '\(String(arguments.text(1).unicodeScalars.prefix(128)))'. "
                    + "Try \(name) HELP.")
        }
        return .list((["\(name) <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"] + forms + ["HELP"]).map { .status($0) })
    }
}

/// All commands, found by their name in upper or lower case.
struct CommandTable: Sendable {
    static let all = CommandTable(
        Command.connection + Command.server + Command.generic + Command.strings + Command.hashes + Command.lists + Command.sets
            + Command.scripting
            + Command.transactions)

    let commands: [Command]
    /// Index + 1 of each command, at a place that its name gives or behind it; 0: free.
    private var places = [UInt8](repeating: 0, count: 256)

    private init(_ commands: [Command]) {
        self.commands = commands
        for (index, command) in commands.enumerated() {
            var place = command.nameBytes.withUnsafeBytes(Self.place)
            while places[place] != 0 { place = (place + 1) & 255 }
            places[place] = UInt8(index + 1)
        }
    }

    private static func place(_ name: UnsafeRawBufferPointer) -> Int {
        var hash = UInt32(2_166_136_261)
        for byte in name { hash = (hash ^ UInt32(Arguments.upper(byte))) &* 16_777_619 }
        return Int((hash >> 16) ^ hash) & 255
    }

    func index(_ name: UnsafeRawBufferPointer) -> Int? {
        guard 1...32 ~= name.count else { return nil }
        var place = Self.place(name)
        while places[place] != 0 {
            let index = Int(places[place]) - 1, known = commands[index].nameBytes
            if known.count == name.count, known.indices.allSatisfy({ known[$0] == Arguments.upper(name[$0]) }) { return index }
            place = (place + 1) & 255
        }
        return nil
    }

    func find(_ name: String) -> Command? { Array(name.utf8).withUnsafeBytes { index($0) }.map { commands[$0] } }
}
