internal import Synchronization

/// Counts the failed reads that were reported to clients as misses. `INFO` shows the count.
final class ReadFailures: Sendable {
    let count = Atomic(0)
}
