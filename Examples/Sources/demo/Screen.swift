import Foundation
import Synchronization

/// Manages the demo's standard output. On a terminal, messages scroll above a table that is redrawn in place.
final class Screen: Sendable {
    private let isTerminal: Bool
    private let isQuiet: Bool
    private let table = Mutex<[String]>([])
    private let linesSinceHeader = Mutex(Screen.linesPerHeader)
    private static let linesPerHeader = 30

    /// - Parameter isQuiet: Whether to suppress everything except JSON objects.
    init(isQuiet: Bool) {
        self.isQuiet = isQuiet
        isTerminal = isatty(STDOUT_FILENO) == 1
    }

    /// Prints a permanent message above the table.
    func printMessage(_ message: String) {
        guard !isQuiet else { return }
        table.withLock { table in
            guard isTerminal else {
                return write(message + "\n")
            }
            write(erasing(table) + message + "\n" + joined(table))
        }
    }

    /// Redraws the table if the output is a terminal. Otherwise, prints the rows and repeats the header periodically.
    func show(header: String, _ lines: [String]) {
        guard !isQuiet else { return }
        table.withLock { table in
            guard isTerminal else {
                let isDue = linesSinceHeader.withLock { count in
                    let isDue = count >= Self.linesPerHeader
                    count = isDue ? lines.count : count + lines.count
                    return isDue
                }
                return write(joined(isDue ? [header] + lines : lines))
            }
            let width = width()
            let old = table
            table = ([header] + lines).map { String($0.prefix(width)) }  // A wrapped line would break the redrawing.
            write(erasing(old) + joined(table))
        }
    }

    /// Leaves the current table on the screen, so that the next message appears below it.
    func keepTable() {
        table.withLock { $0 = [] }
    }

    /// Prints an object as one line of JSON, even if `isQuiet` is set.
    func print(object: some Encodable) {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        guard let data = try? encoder.encode(object) else { return }
        write(String(decoding: data, as: UTF8.self) + "\n")
    }

    private func erasing(_ lines: [String]) -> String {
        lines.isEmpty ? "" : "\u{1B}[\(lines.count)A\u{1B}[J"
    }

    private func joined(_ lines: [String]) -> String {
        lines.map { $0 + "\n" }.joined()
    }

    private func width() -> Int {
        var size = winsize()
        guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0 else { return 120 }
        return Int(size.ws_col)
    }

    private func write(_ text: String) {
        // Ignore a closed pipe, because the demo must keep running to stop its child processes.
        try? FileHandle.standardOutput.write(contentsOf: Data(text.utf8))
    }
}
