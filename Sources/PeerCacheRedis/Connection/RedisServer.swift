internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport
internal import Synchronization

/// The state that all connections of one ``RedisPort`` share, including the databases, limits, scripts and counters.
final class RedisServer: Sendable, Redacted {
    /// The Redis version whose commands PeerCache implements. Clients use the reported version to decide which commands to send.
    static let version = "7.2.4"

    struct Database: Sendable {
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
    /// The most recently recorded session of each connection, keyed by connection ID. `CLIENT LIST` displays these.
    let clients = Lock<[Int64: Session]>([:])
    /// Returns a snapshot of the peer, or nil if the server has no peer, as in tests.
    let snapshot: @Sendable () -> PeerSnapshot?
    let started = ClusterClock.monotonicNow

    let commands = Atomic<Int>(0)
    let connections = Atomic<Int>(0)
    let totalConnections = Atomic<Int>(0)
    let connectionsRefused = Atomic<Int>(0)
    let readFailures = ReadFailures()
    private let runners: [KeyRunner]
    let memory: ClientMemory

    init(
        databases: [Database],
        password: String?,
        limits: ServerLimits = .init(),
        snapshot: @escaping @Sendable () -> PeerSnapshot? = { nil }
    ) {
        self.databases = databases
        self.limits = limits
        memory = ClientMemory(bytesMax: limits.clientBytesMax)
        self.snapshot = snapshot
        self.password = password.map { Array($0.utf8) }
        runners = databases.map { [readFailures] in
            KeyRunner(store: $0.store, changes: $0.changes, limits: limits, failures: readFailures)
        }
    }

    var hasPassword: Bool { password != nil }

    var counters: RedisPortCounters {
        RedisPortCounters(
            clients: connections.load(ordering: .relaxed),
            clientsMax: limits.connectionsMax,
            commands: commands.load(ordering: .relaxed),
            refusedConnections: connectionsRefused.load(ordering: .relaxed)
        )
    }

    func store(_ database: Int) -> any KeyStore {
        databases[database].store
    }

    func runner(_ database: Int) -> KeyRunner {
        runners[database]
    }

    /// Records a session for `CLIENT LIST`, unless its connection has closed.
    func recordSession(_ session: Session) {
        var session = session
        session.transaction = nil
        session.watched = nil
        clients.withLock { clients in
            if clients[session.id] != nil {
                clients[session.id] = session
            }
        }
    }

    func removeSession(_ id: Int64) {
        clients.withLock { $0[id] = nil }
    }

    /// Verifies a client's credentials. As in Redis, any password is accepted if none is configured.
    func check(user: [UInt8], password: [UInt8]) throws(CommandError) {
        guard user.elementsEqual("default".utf8), accepts(password) else {
            throw CommandError("WRONGPASS invalid username-password pair or user is disabled.")
        }
    }

    /// Checks the password, ignoring a leading byte-order mark. A password file may start with such a mark, but clients do not send it.
    private func accepts(_ attempt: [UInt8]) -> Bool {
        guard let password else { return true }
        if Self.isEqual(attempt, password) {
            return true
        }
        let byteOrderMark = "\u{FEFF}".utf8
        guard password.starts(with: byteOrderMark) else { return false }
        return Self.isEqual(attempt, Array(password.dropFirst(byteOrderMark.count)))
    }

    /// Compares in constant time, so that the duration does not reveal how much of the password matched.
    private static func isEqual(_ candidate: [UInt8], _ expected: [UInt8]) -> Bool {
        var difference = candidate.count ^ expected.count
        for index in expected.indices {
            let candidateByte = candidate.isEmpty ? 0 : candidate[index % candidate.count]
            difference |= Int(expected[index] ^ candidateByte)
        }
        return difference == 0
    }
}
