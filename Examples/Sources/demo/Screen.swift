import Foundation
import Synchronization

/// Manages the demo's standard output. On a terminal, messages scroll above a table that is redrawn in place.
final class Screen: Sendable {
    /// If the output is not a terminal, the table's header is repeated after this many rows.
    private static let linesPerHeader = 30
    /// The width to assume if the terminal does not report one.
    private static let defaultWidth = 120

    private let isTerminal: Bool
    private let isQuiet: Bool
    private let isVerbose: Bool
    /// The lines of the latest table. Its lock also keeps the output of different tasks apart.
    private let table = Mutex<[String]>([])
    private let linesSinceHeader = Mutex(Screen.linesPerHeader)

    /// - Parameters:
    ///   - isQuiet: Whether to suppress everything except JSON objects.
    ///   - isVerbose: Whether to print every refresh of the table if the output is not a terminal.
    init(isQuiet: Bool, isVerbose: Bool) {
        self.isQuiet = isQuiet
        self.isVerbose = isVerbose
        isTerminal = isatty(STDOUT_FILENO) == 1
    }

    /// Prints a permanent message above the table.
    func printMessage(_ message: String) {
        guard !isQuiet else { return }
        table.withLock { table in
            if isTerminal {
                write(erasing(table) + message + "\n" + joined(table))
            } else {
                write(message + "\n")
            }
        }
    }

    /// Redraws the table if the output is a terminal. Otherwise, prints the rows only if the screen is verbose.
    func showTable(header: String, rows: [String]) {
        guard !isQuiet else { return }
        table.withLock { table in
            if isTerminal {
                redraw(&table, with: [header] + rows)
            } else if isVerbose {
                append(rows, header: header)
            } else {
                table = [header] + rows
            }
        }
    }

    /// Prints the table once, if its refreshes are not shown.
    func printLatestTable() {
        guard !isTerminal else { return }
        table.withLock { write(joined($0)) }
    }

    private func redraw(_ table: inout [String], with lines: [String]) {
        let width = width()
        let erasure = erasing(table)
        table = lines.map { String($0.prefix(width)) }  // A wrapped line would break the redrawing.
        write(erasure + joined(table))
    }

    private func append(_ rows: [String], header: String) {
        var lines = rows
        linesSinceHeader.withLock { count in
            if count >= Self.linesPerHeader {
                lines.insert(header, at: 0)
                count = 0
            }
            count += rows.count
        }
        write(joined(lines))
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

    /// Returns the terminal commands that erase the lines that were printed last.
    private func erasing(_ lines: [String]) -> String {
        guard !lines.isEmpty else { return "" }
        let cursorUp = "\u{1B}[\(lines.count)A"
        let eraseBelowCursor = "\u{1B}[J"
        return cursorUp + eraseBelowCursor
    }

    private func joined(_ lines: [String]) -> String {
        lines.map { $0 + "\n" }.joined()
    }

    private func width() -> Int {
        var size = winsize()
        let status = ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size)
        guard status == 0, size.ws_col > 0 else { return Self.defaultWidth }
        return Int(size.ws_col)
    }

    private func write(_ text: String) {
        // Ignore a closed pipe, because the demo must keep running to stop its child processes.
        try? FileHandle.standardOutput.write(contentsOf: Data(text.utf8))
    }
}
