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
        case forbiddenInMulti = "no_multi"
    }

    /// The number of arguments that a command takes, including its name.
    enum Arity: Sendable {
        case exactly(Int)
        case atLeast(Int)

        func accepts(_ argumentCount: Int) -> Bool {
            switch self {
            case .exactly(let count):
                argumentCount == count
            case .atLeast(let count):
                argumentCount >= count
            }
        }

        /// The arity as `COMMAND` reports it. A negative number -n means at least n arguments.
        var signedCount: Int {
            switch self {
            case .exactly(let count):
                count
            case .atLeast(let count):
                -count
            }
        }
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
            guard step > 0 else { return stride(from: 0, to: 0, by: 1) }
            let lastIndex = last < 0 ? count + last : last
            return stride(from: first, to: lastIndex + 1, by: step)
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
        /// An asynchronous command that involves all keys.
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
    let arity: Arity
    let group: Group
    let flags: [Flag]
    let keys: Keys
    /// A human-readable description for the manual and for clients that display help.
    let summary: String
    let action: Action

    init(
        _ name: String,
        arity: Arity,
        _ group: Group,
        _ flags: [Flag],
        keys: Keys = .none,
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
        nameBytes = Array(name.utf8)
    }

}

extension Command {
    /// Returns the reply to a command's `HELP` subcommand, or throws the unknown-subcommand error for any other subcommand.
    static func help(_ arguments: Arguments, _ forms: String...) throws(CommandError) -> Reply {
        let name = arguments.text(0).uppercased()
        guard arguments.has("HELP", at: 1), arguments.count == 2 else {
            let subcommand = String(arguments.text(1).unicodeScalars.prefix(CommandError.quotedLengthMax))
            throw CommandError("ERR unknown subcommand or wrong number of arguments for '\(subcommand)'. Try \(name) HELP.")
        }
        let heading = "\(name) <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
        let lines = [heading] + forms + ["HELP"]
        return .list(lines.map { .status($0) })
    }
}
