internal import NIOCore

/// One client's unfinished commands and unsent replies, in the order in which the client sent the commands.
///
/// ``RedisHandler`` runs only the first command, or a ``CommandBatch`` that begins with it. No command can therefore overtake another.
struct CommandQueue {
    struct Entry {
        let work: Work
        let version: RespVersion
        let byteCount: Int
    }

    /// A reply that is known in advance, such as `PONG`, waits here behind earlier commands. It is never the first entry.
    private var commands = CircularBuffer<Entry>()
    private var replies = CircularBuffer<(reply: Reply, version: RespVersion)>()
    /// The number of first commands that must run one at a time, because their batch has not answered them.
    private var unbatchedCount = 0
    private(set) var commandBytes = 0
    private(set) var replyBytes = 0

    var isEmpty: Bool { commands.isEmpty && replies.isEmpty }
    var count: Int { commands.count + replies.count }
    var firstCommand: Work? { commands.first?.work }

    /// No command is queued behind one that can take very long, so only the last one can be of another kind than `ordinary`.
    var lastTaskKind: Work.TaskKind { commands.last?.work.taskKind ?? .ordinary }

    /// Adds a command that has not started.
    mutating func add(_ work: Work, _ version: RespVersion, byteCount: Int) {
        commands.append(Entry(work: work, version: version, byteCount: byteCount))
        commandBytes += byteCount
    }

    /// Adds the reply to a command that needs no further work.
    mutating func add(_ reply: Reply, _ version: RespVersion) {
        add(.reply(reply), version, byteCount: reply.byteCount)
        finishKnownReplies()
    }

    /// Returns the batch that begins with the first command, or nil if that command should run on its own.
    func batch(on server: RedisServer) -> CommandBatch? {
        guard unbatchedCount == 0, commands.count > 1 else { return nil }
        return CommandBatch(prefixOf: commands, on: server)
    }

    /// Makes this many first commands run one at a time.
    mutating func unbatch(_ count: Int) {
        unbatchedCount = count
    }

    /// Replaces the first command with its reply.
    mutating func finishFirst(with reply: Reply) {
        moveFirstToReplies(reply)
        unbatchedCount = max(0, unbatchedCount - 1)
        finishKnownReplies()
    }

    private mutating func finishKnownReplies() {
        while case .reply(let reply) = firstCommand {
            moveFirstToReplies(reply)
        }
    }

    private mutating func moveFirstToReplies(_ reply: Reply) {
        guard let entry = commands.popFirst() else { return }
        commandBytes -= entry.byteCount
        replies.append((reply, entry.version))
        replyBytes += reply.byteCount
    }

    /// Removes and returns the oldest reply.
    mutating func nextReply() -> (Reply, RespVersion)? {
        guard let (reply, version) = replies.popFirst() else { return nil }
        replyBytes -= reply.byteCount
        return (reply, version)
    }
}
