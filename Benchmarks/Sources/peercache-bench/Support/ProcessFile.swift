import ArgumentParser
import Foundation

/// Reads the counters that Linux keeps for a process in `/proc`.
enum ProcessFile {
    /// Returns the number in the line that starts with `name` and a colon.
    static func number(_ name: String, in file: String, of process: Int32) throws -> Int {
        let path = "/proc/\(process)/\(file)"
        let lines = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
        guard let line = lines.first(where: { $0.hasPrefix("\(name):") }), let number = Int(line.filter(\.isNumber)) else {
            throw ValidationError("\(path) does not contain \(name)")
        }
        return number
    }
}
