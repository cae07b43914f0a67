import Foundation

/// What one process sees of the time: a wall clock that is set, and a machine that was suspended.
final class ShiftedClock: Sendable {
    private let file = FileManager.default.temporaryDirectory.appending(path: "peercache-clock-\(UUID().uuidString)")

    init(wallSeconds: Int64 = 0) throws { try set(wallSeconds: wallSeconds) }

    deinit { try? FileManager.default.removeItem(at: file) }

    /// - Parameters:
    ///   - wallSeconds: by how much the wall clock is ahead.
    ///   - suspendedSeconds: for how long the machine has been suspended in all.
    func set(wallSeconds: Int64 = 0, suspendedSeconds: Int64 = 0) throws {
        let bytes = withUnsafeBytes(of: (wallSeconds, suspendedSeconds)) { Data($0) }
        // In place: the process has mapped this very file.
        guard let handle = try? FileHandle(forWritingTo: file) else { return try bytes.write(to: file) }
        try handle.write(contentsOf: bytes)
        try handle.close()
    }

    var environment: [String: String] { ["CLOCK_SHIFT": file.path] }
}
