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

    private struct Entry {
        var access: Access
        var version: RespVersion
        var reply: Reply?
    }

    private var entries = CircularBuffer<Entry>()
    /// The sequence number of the first entry.
    private var first = 0
    /// Maps each key hash to the number of reads in flight, or to -1 if a write is in flight.
    private var inFlightByKey: [Int: Int] = [:]
    private var running = 0
    private var runningAllKeys = 0
    /// The total size of the completed replies that are still queued.
    private(set) var waitingBytes = 0

    var isEmpty: Bool { entries.isEmpty }
    var count: Int { entries.count }

    func mayStart(_ access: Access) -> Bool {
        if running == 0 {
            return true
        }
        if access.coversAllKeys {
            return false
        }
        if access.keys.isEmpty {
            return true
        }
        return runningAllKeys == 0 && access.keys.allSatisfy { key in inFlightByKey[key].map { $0 > 0 && !access.isWrite } ?? true }
    }

    /// Registers a command as in flight and returns the sequence number to pass to `finish`.
    mutating func start(_ access: Access, _ version: RespVersion) -> Int {
        running += 1
        if access.coversAllKeys {
            runningAllKeys += 1
        }
        for key in access.keys {
            inFlightByKey[key] = access.isWrite ? -1 : inFlightByKey[key, default: 0] + 1
        }
        entries.append(Entry(access: access, version: version))
        return first + entries.count - 1
    }

    mutating func finish(_ number: Int, _ reply: Reply) {
        guard first..<first + entries.count ~= number else { return }
        let index = entries.index(entries.startIndex, offsetBy: number - first)
        guard entries[index].reply == nil else { return }
        let access = entries[index].access
        running -= 1
        if access.coversAllKeys {
            runningAllKeys -= 1
        }
        for key in access.keys {
            let left = access.isWrite ? 0 : inFlightByKey[key, default: 1] - 1
            inFlightByKey[key] = left > 0 ? left : nil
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
        first += 1
        waitingBytes -= reply.byteCount
        return (reply, entries.removeFirst().version)
    }
}

extension Reply {
    /// The size limit for a reply. Without it, a short command could request a large value thousands of times and need a huge buffer.
    static let bytesMax = 64 << 20
    static let tooLong = Reply.error("ERR the reply would exceed \(bytesMax) bytes. Request less data at a time")

    var limited: Reply { byteCount > Self.bytesMax ? .tooLong : self }

    /// The approximate size of the reply's payload.
    var byteCount: Int {
        switch self {
        case .bytes(let bytes):
            bytes.readableBytes
        case .status(let text), .error(let text), .text(let text), .decimal(let text):
            text.utf8.count
        case .integer, .null, .nullList:
            0
        case .list(let items), .set(let items), .map(let items), .pairs(let items):
            items.reduce(0) { $0 + 16 + $1.byteCount }
        }
    }
}
