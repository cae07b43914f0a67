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
    /// The peers that are running or have failed. They must outlive their ``CacheProcess``.
    private static let peers = Lock<[CachePeer]>([])
    private static let isInstalled = Atomic(false)

    static func watch(_ peer: CachePeer) {
        peers.withLock { peers in
            // A program may create a command for each of its jobs.
            peers.removeAll { $0.cluster.lifecycle.isStopped && failure(of: $0) == nil }
            peers.append(peer)
        }
        // A test runner's exit status belongs to its tests.
        if !Executable.isTestRunner(Executable.currentPath) {
            installCheck()
        }
    }

    static func installCheck() {
        let wasInstalled = isInstalled.exchange(true, ordering: .relaxed)
        if !wasInstalled {
            atexit { CommandExit.failIfInvalidationsAreUndelivered() }
        }
    }

    private static func failure(of peer: CachePeer) -> String? {
        let count = peer.undeliveredInvalidationCount
        if count > 0 {
            return count == 1 ? "1 invalidation was not delivered" : "\(count) invalidations were not delivered"
        }
        return peer.hasInvalidatedAlone ? "The invalidations reached no other instance" : nil
    }

    private static func failIfInvalidationsAreUndelivered() {
        guard let failure = peers.withLock({ $0.compactMap(failure(of:)).first }) else { return }
        let message = """
            PeerCache: \(failure), so the servers may return old values. Check that this command can reach the servers, \
            and that it awaits start() and stop(). Then invalidate the values again.

            """
        // Only `_exit` can change the status now, and it does not flush the program's output.
        fflush(nil)
        // The log may be filtered, or its backend may have shut down.
        _ = write(STDERR_FILENO, message, message.utf8.count)
        _exit(EXIT_FAILURE)
    }
}
