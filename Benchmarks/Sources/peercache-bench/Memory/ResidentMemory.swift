import Foundation

/// Reads the resident set size (RSS) of a process.
enum ResidentMemory {
    /// Returns the exact RSS in bytes, or 0 if it is unavailable. The kernel walks the page tables, which is slow for a large process.
    static func exact(_ process: String = "self") -> Int {
        let text = (try? String(contentsOfFile: "/proc/\(process)/smaps_rollup", encoding: .utf8)) ?? ""
        let line = text.split(separator: "\n").first { $0.hasPrefix("Rss:") }
        return (line?.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0) * 1024
    }

    /// This process's RSS in bytes according to the kernel's cached counters. It is cheap to read but can be off by a few hundred KiB.
    static var quick: Int {
        let fields = ((try? String(contentsOfFile: "/proc/self/statm", encoding: .utf8)) ?? "").split(separator: " ")
        return (fields.count > 1 ? Int(fields[1]) ?? 0 : 0) * Int(sysconf(Int32(_SC_PAGESIZE)))
    }
}
