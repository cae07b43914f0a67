internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport
internal import Synchronization

/// What all connections of one port share.
final class RedisServer: Sendable {
    /// Clients choose by it what they send; it is that of the commands that PeerCache has.
    static let version = "7.2.4"

    struct Database: Sendable {
        /// Of the cache.
        let name: String
        let store: any KeyStore
        let changes = ChangeQueue()
    }

    let databases: [Database]
    let limits: ServerLimits
    private let password: [UInt8]?
    let scripts = ScriptCache()
    let commits = CommitGate()
    #if Lua
    let luaStates = LuaStates()
    #endif
    /// For `CLIENT LIST`, by the id of the connection: as each was when it last told something of itself.
    let clients = Lock<[Int64: Session]>([:])
    /// Nil: there is no peer behind it, as in tests.
    let snapshot: @Sendable () -> PeerSnapshot?
    let started = ClusterClock.monotonicNanoseconds

    let commands = Atomic<Int>(0)
    let connections = Atomic<Int>(0)
    let connectionsEver = Atomic<Int>(0)
    let connectionsRefused = Atomic<Int>(0)
    let readFailures = ReadFailures()
    private let runners: [KeyRunner]
    /// Of commands that have arrived in part.
    let inputBytes = Atomic<Int>(0)

    init(
        databases: [Database], password: String?, limits: ServerLimits = .init(),
        snapshot: @escaping @Sendable () -> PeerSnapshot? = { nil }
    ) {
        (self.databases, self.limits, self.snapshot) = (databases, limits, snapshot)
        self.password = password.map { Array($0.utf8) }
        runners = databases.map { [readFailures] in KeyRunner(store: $0.store, changes: $0.changes, limits: limits, failures: readFailures)
        }
    }

    var hasPassword: Bool { password != nil }

    /// The figures for the admin page.
    var counters: RedisPortCounters {
        RedisPortCounters(
            clients: connections.load(ordering: .relaxed), clientsMax: limits.connectionsMax, commands: commands.load(ordering: .relaxed),
            refusedConnections: connectionsRefused.load(ordering: .relaxed))
    }

    func store(_ database: Int) -> any KeyStore { databases[database].store }

    func runner(_ database: Int) -> KeyRunner { runners[database] }

    /// Keeps what `CLIENT LIST` shows of a connection, while it is open.
    func note(_ session: Session) {
        var session = session
        (session.transaction, session.watched) = (nil, nil)
        clients.withLock { if $0[session.id] != nil { $0[session.id] = session } }
    }

    /// Without a password every one is right, as in Redis.
    func check(user: [UInt8], password: [UInt8]) throws(CommandError) {
        guard user.elementsEqual("default".utf8), self.password.map({ Self.matches(password, $0) }) ?? true else {
            throw CommandError("WRONGPASS invalid username-password pair or user is disabled.")
        }
    }

    /// A password that was read from a file may begin with a byte-order mark. Clients send it only if they read the same file.
    private static func matches(_ attempt: [UInt8], _ password: [UInt8]) -> Bool {
        isEqual(attempt, password) || (password.starts(with: "\u{FEFF}".utf8) && isEqual(attempt, Array(password.dropFirst(3))))
    }

    /// In a time that does not tell how much of it is right.
    private static func isEqual(_ one: [UInt8], _ other: [UInt8]) -> Bool {
        var difference = one.count ^ other.count
        for index in other.indices { difference |= Int(other[index] ^ (one.isEmpty ? 0 : one[index % one.count])) }
        return difference == 0
    }
}
