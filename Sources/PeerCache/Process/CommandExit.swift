internal import PeerCacheEngine

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Makes a command fail if it exits with undelivered invalidations.
///
/// The check runs at the exit, and not in `stop()`. A framework's shutdown hook cannot throw, the program's own cleanup must still run, and
/// a command may never call `stop()`.
enum CommandExit {
    /// The peers of this process's commands, of which there is normally one. They must outlive their ``CacheProcess``.
    private static let peers = Lock<[CachePeer]>([])

    static func watch(_ peer: CachePeer) {
        let isFirst = peers.withLock { peers in
            peers.append(peer)
            return peers.count == 1
        }
        if isFirst {
            atexit { CommandExit.failIfInvalidationsAreUndelivered() }
        }
    }

    private static func failIfInvalidationsAreUndelivered() {
        let count = peers.withLock { $0 }.reduce(0) { $0 + $1.undeliveredInvalidationCount }
        guard count > 0 else { return }
        let subject = count == 1 ? "1 invalidation was" : "\(count) invalidations were"
        let message = """
            PeerCache: \(subject) not delivered, so the servers may return old values. Check that this command can reach the servers, \
            and that it awaits start() and stop(). Then invalidate the values again.

            """
        // Only `_exit` can change the status now, and it does not flush the program's output.
        fflush(nil)
        // The log may be filtered, or its backend may have shut down.
        _ = write(STDERR_FILENO, message, message.utf8.count)
        _exit(EXIT_FAILURE)
    }
}
