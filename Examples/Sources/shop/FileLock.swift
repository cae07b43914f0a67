import Foundation

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// An inter-process lock that keeps several shops from creating the database at once. The kernel releases it if its holder dies.
enum FileLock {
    private static let retryInterval = Duration.milliseconds(20)
    /// The owner can write to the lock file, and everyone can read it.
    private static let permissions: mode_t = 0o644

    struct TimedOut: Error, CustomStringConvertible {
        let path: String
        let timeout: Duration
        var description: String { "\(path) is still locked by another process after \(timeout)" }
    }

    struct OpenFailed: Error, CustomStringConvertible {
        let path: String
        let code: Int32
        var description: String { "cannot open \(path): \(String(cString: strerror(code)))" }
    }

    /// Runs `body` while holding an exclusive lock on the file. The file is created if necessary and is never deleted.
    static func with<Result>(path: String, timeout: Duration, _ body: () async throws -> Result) async throws -> Result {
        let descriptor = open(path, O_CREAT | O_RDWR | O_CLOEXEC, permissions)
        guard descriptor >= 0 else {
            throw OpenFailed(path: path, code: errno)
        }
        defer { close(descriptor) }

        // Poll instead of blocking, so that the task can be cancelled and does not hold up a thread.
        let deadline = ContinuousClock.now + timeout
        while flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
            guard ContinuousClock.now < deadline else {
                throw TimedOut(path: path, timeout: timeout)
            }
            try await Task.sleep(for: retryInterval)
        }
        return try await body()
    }
}
