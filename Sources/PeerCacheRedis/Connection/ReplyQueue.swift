internal import NIOCore

/// The replies of one client in the order of its commands, and which of these may run side by side: those of different keys, and reads.
struct ReplyQueue {
    /// The keys that a command touches. Equal hashes only make commands wait that need not.
    struct Access {
        var keys: [Int] = []
        var isWrite = false
        /// Of all keys.
        var concernsAll = false

        static let nothing = Access()
        static let all = Access(concernsAll: true)
    }

    private struct Entry {
        var access: Access
        var version: RespVersion
        var reply: Reply?
    }

    private var entries = CircularBuffer<Entry>()
    /// The number of the command whose entry comes first.
    private var first = 0
    /// Commands under way that read a key; of one that writes, -1.
    private var users: [Int: Int] = [:]
    private var running = 0
    private var runningForAll = 0
    /// Of replies that wait for earlier ones.
    private(set) var waitingBytes = 0

    var isEmpty: Bool { entries.isEmpty }
    var count: Int { entries.count }

    /// Whether a command may begin before all earlier ones have ended.
    func mayStart(_ access: Access) -> Bool {
        if running == 0 { return true }
        if access.concernsAll { return false }
        if access.keys.isEmpty { return true }
        return runningForAll == 0 && access.keys.allSatisfy { key in users[key].map { $0 > 0 && !access.isWrite } ?? true }
    }

    /// - Returns: the command's number, for its reply.
    mutating func start(_ access: Access, _ version: RespVersion) -> Int {
        running += 1
        if access.concernsAll { runningForAll += 1 }
        for key in access.keys { users[key] = access.isWrite ? -1 : users[key, default: 0] + 1 }
        entries.append(Entry(access: access, version: version))
        return first + entries.count - 1
    }

    mutating func finish(_ number: Int, _ reply: Reply) {
        guard first..<first + entries.count ~= number else { return }
        let index = entries.index(entries.startIndex, offsetBy: number - first)
        guard entries[index].reply == nil else { return }
        let access = entries[index].access
        running -= 1
        if access.concernsAll { runningForAll -= 1 }
        for key in access.keys {
            let left = access.isWrite ? 0 : users[key, default: 1] - 1
            users[key] = left > 0 ? left : nil
        }
        entries[index].access = .nothing
        entries[index].reply = reply
        waitingBytes += reply.byteCount
    }

    /// The reply of a command that took no time, behind those that others wait for.
    mutating func add(_ reply: Reply, _ version: RespVersion) {
        entries.append(Entry(access: .nothing, version: version, reply: reply))
        waitingBytes += reply.byteCount
    }

    /// The reply whose turn it is; nil: it has not come yet, or there is none.
    mutating func next() -> (Reply, RespVersion)? {
        guard let reply = entries.first?.reply else { return nil }
        first += 1
        waitingBytes -= reply.byteCount
        return (reply, entries.removeFirst().version)
    }
}

extension Reply {
    /// Of one reply, as it is written into one piece of memory: a few words of a client can ask for a large value thousands of times.
    static let bytesMax = 64 << 20
    static let tooLong = Reply.error("ERR the reply would have more than \(bytesMax) bytes: ask for less at once")

    var limited: Reply { byteCount > Self.bytesMax ? .tooLong : self }

    /// Of its values, roughly.
    var byteCount: Int {
        switch self {
        case .bytes(let bytes): bytes.readableBytes
        case .status(let text), .error(let text), .text(let text), .decimal(let text): text.utf8.count
        case .integer, .null, .noList: 0
        case .list(let items), .set(let items), .map(let items), .pairs(let items): items.reduce(0) { $0 + 16 + $1.byteCount }
        }
    }
}
