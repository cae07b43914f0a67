internal import NIOCore

/// Keeps one client's replies in command order and tells ``RedisHandler`` which commands may run concurrently. Two commands may overlap if
/// they use different keys or if both only read.
struct ReplyQueue {
    /// The hashes of the keys that a command uses. A hash collision is harmless because it only makes a command wait unnecessarily.
    struct Access {
        var keys: [Int] = []
        var isWrite = false
        var coversAllKeys = false

        static let nothing = Access()
        static let all = Access(coversAllKeys: true)
    }

    /// How the commands in flight use a key.
    private enum KeyUse {
        case reading(count: Int)
        case writing
    }

    private struct Entry {
        var access: Access
        var version: RespVersion
        var reply: Reply?
    }

    private var entries = CircularBuffer<Entry>()
    /// The sequence number of the first entry.
    private var firstNumber = 0
    /// The use of each key by the commands in flight, by key hash.
    private var inFlightByKey: [Int: KeyUse] = [:]
    private var inFlightCount = 0
    /// The number of commands in flight whose access covers all keys.
    private var allKeysInFlightCount = 0
    /// The total size of the completed replies that are still queued.
    private(set) var waitingBytes = 0

    var isEmpty: Bool { entries.isEmpty }
    var count: Int { entries.count }

    /// Returns whether a command conflicts with none of the commands in flight.
    func mayStart(_ access: Access) -> Bool {
        if inFlightCount == 0 {
            return true
        }
        if access.coversAllKeys {
            return false
        }
        if access.keys.isEmpty {
            return true
        }
        guard allKeysInFlightCount == 0 else { return false }

        return access.keys.allSatisfy { key in
            switch inFlightByKey[key] {
            case nil:
                true
            case .reading:
                !access.isWrite
            case .writing:
                false
            }
        }
    }

    private func readerCount(of key: Int) -> Int {
        guard case .reading(let count) = inFlightByKey[key] else { return 0 }
        return count
    }

    /// Registers a command as in flight and returns the sequence number to pass to `finish`.
    mutating func start(_ access: Access, _ version: RespVersion) -> Int {
        inFlightCount += 1
        if access.coversAllKeys {
            allKeysInFlightCount += 1
        }
        for key in access.keys {
            inFlightByKey[key] = access.isWrite ? .writing : .reading(count: readerCount(of: key) + 1)
        }
        entries.append(Entry(access: access, version: version))
        return firstNumber + entries.count - 1
    }

    /// Stores the reply of a command in flight, and ends its use of its keys.
    mutating func finish(_ number: Int, _ reply: Reply) {
        let offset = number - firstNumber
        guard 0..<entries.count ~= offset else { return }
        let index = entries.index(entries.startIndex, offsetBy: offset)
        guard entries[index].reply == nil else { return }
        let access = entries[index].access
        inFlightCount -= 1
        if access.coversAllKeys {
            allKeysInFlightCount -= 1
        }
        for key in access.keys {
            let readersLeft = access.isWrite ? 0 : readerCount(of: key) - 1
            inFlightByKey[key] = readersLeft > 0 ? .reading(count: readersLeft) : nil
        }
        entries[index].access = .nothing
        entries[index].reply = reply
        waitingBytes += reply.byteCount
    }

    /// Queues the reply to a command that completed immediately. The reply is sent after the replies to earlier commands.
    mutating func add(_ reply: Reply, _ version: RespVersion) {
        entries.append(Entry(access: .nothing, version: version, reply: reply))
        waitingBytes += reply.byteCount
    }

    /// Removes and returns the next reply in order. Returns nil if the queue is empty or the oldest command has not finished.
    mutating func next() -> (Reply, RespVersion)? {
        guard let reply = entries.first?.reply else { return nil }
        firstNumber += 1
        waitingBytes -= reply.byteCount
        let entry = entries.removeFirst()
        return (reply, entry.version)
    }
}

extension ReplyQueue.Access {
    init(_ scope: Work.KeyScope) {
        switch scope {
        case .nothing:
            self = .nothing
        case .all:
            self = .all
        case .some(let keys, let database, let isWrite):
            self.init(keys: keys.map { Self.hash($0, in: database) }, isWrite: isWrite)
        }
    }

    init(_ plan: KeyPlan, database: Int) {
        self.init(keys: plan.steps.map { Self.hash($0.key, in: database) }, isWrite: !plan.isRead)
    }

    init(_ keys: [DatabaseKey], isWrite: Bool) {
        self.init(keys: keys.map { Self.hash($0.bytes, in: $0.database) }, isWrite: isWrite)
    }

    private static func hash(_ key: [UInt8], in database: Int) -> Int {
        var hasher = Hasher()
        hasher.combine(database)
        hasher.combine(key)
        return hasher.finalize()
    }
}
