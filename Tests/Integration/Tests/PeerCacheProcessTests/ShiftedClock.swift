import Foundation

/// Shifts the clocks of a child process to simulate a stepped wall clock or a suspended machine.
final class ShiftedClock: Sendable {
    private let file = FileManager.default.temporaryDirectory.appending(path: "peercache-clock-\(UUID().uuidString)")

    init(wallSeconds: Int64 = 0) throws {
        try set(wallSeconds: wallSeconds)
    }

    deinit {
        try? FileManager.default.removeItem(at: file)
    }

    /// - Parameters:
    ///   - wallSeconds: How far the wall clock is ahead.
    ///   - suspendedSeconds: The total time for which the machine has been suspended.
    func set(wallSeconds: Int64 = 0, suspendedSeconds: Int64 = 0) throws {
        let bytes = withUnsafeBytes(of: (wallSeconds, suspendedSeconds)) { Data($0) }
        // Overwrite the file in place, because the process has it memory-mapped.
        guard let handle = try? FileHandle(forWritingTo: file) else {
            return try bytes.write(to: file)
        }
        try handle.write(contentsOf: bytes)
        try handle.close()
    }

    var environment: [String: String] { ["CLOCK_SHIFT": file.path] }
}
