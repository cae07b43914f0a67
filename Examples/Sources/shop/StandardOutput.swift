import Foundation

/// Writes to standard output without buffering, because the parent process waits for the `listening` line.
enum StandardOutput {
    static func print(_ line: String) {
        // Ignore a closed pipe, because the line is only informational and the shop can run without it.
        try? FileHandle.standardOutput.write(contentsOf: Data((line + "\n").utf8))
    }
}
