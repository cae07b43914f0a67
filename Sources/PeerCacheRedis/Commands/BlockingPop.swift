internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheTransport

/// `BLPOP`, the only command that waits for another client.
extension Command {
    /// The maximum number of keys in one `BLPOP`. The limit exists because every key is polled ten times per second.
    private static let blockingKeysMax = 64
    /// The exclusive upper bound for the timeout, which keeps its value in nanoseconds from overflowing.
    private static let blockingSecondsEnd = 1e9
    /// The pause between two polls doubles from the first value up to the second.
    private static let firstPollInterval = TimeSpan.milliseconds(5)
    private static let pollIntervalMax = TimeSpan.milliseconds(100)

    /// Returns a command that pops from the first non-empty list. Its reply is null if all lists are empty.
    private static func popFirst(of keys: [DatabaseKey]) -> AtomicCommand {
        AtomicCommand(
            keys: keys,
            body: { space throws(AtomicCommand.Interruption) in
                for key in keys {
                    let reply = try space.run(pop(key.bytes, from: .left), in: key.database)
                    if reply != .null {
                        return reply.isError ? reply : .list([.bytes(ByteBuffer(bytes: key.bytes)), reply])
                    }
                }
                return .null
            }
        )
    }

    /// Implements `BLPOP` by polling, because the element may be pushed through any peer.
    static func blpop(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        let timeoutIndex = arguments.count - 1
        let keyIndices = 1..<timeoutIndex
        guard keyIndices.count <= blockingKeysMax else {
            throw CommandError("ERR BLPOP takes at most \(blockingKeysMax) keys")
        }
        let keys = keyIndices.map { arguments.array($0) }
        let id = session.id
        guard let seconds = Double(arguments.text(timeoutIndex)), abs(seconds) < blockingSecondsEnd else {
            throw CommandError("ERR timeout is not a float or out of range")
        }
        guard seconds >= 0 else {
            throw CommandError("ERR timeout is negative")
        }

        let command = popFirst(of: keys.map { DatabaseKey($0, in: session.database) })
        let timeout = TimeSpan.nanoseconds(Int64(seconds * 1e9))
        let deadline = seconds == 0 ? MonotonicTime.distantFuture : ClusterClock.monotonicNow + timeout
        return .task(.blocking) { await poll(command, until: deadline, sessionID: id, server) }
    }

    /// Runs the command repeatedly until it returns something other than null, the deadline passes, or the client is gone.
    private static func poll(
        _ command: AtomicCommand,
        until deadline: MonotonicTime,
        sessionID: Int64,
        _ server: RedisServer
    ) async -> Reply {
        var pause = firstPollInterval
        while !Task.isCancelled, server.clients.withLock({ $0[sessionID] != nil }) {
            let reply = await AtomicRunner.run(command, on: server)
            if reply != .null {
                return reply
            }

            let remaining = deadline - ClusterClock.monotonicNow
            guard remaining > .zero else { return .nullList }
            try? await ClusterClock.sleep(for: min(pause, remaining).duration)
            pause = min(pause * 2, pollIntervalMax)
        }
        return .error("TRYAGAIN the server is stopping, or the client has closed its connection")
    }
}
