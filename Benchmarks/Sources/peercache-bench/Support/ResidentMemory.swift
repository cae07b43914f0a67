import Foundation

/// Reads the resident set size (RSS) of a process.
enum ResidentMemory {
    /// Returns the exact RSS in bytes, or 0 if it is unavailable. The kernel walks the page tables, which is slow for a large process.
    static func exact(_ process: String = "self") -> Int {
        let text = (try? String(contentsOfFile: "/proc/\(process)/smaps_rollup", encoding: .utf8)) ?? ""
        let line = text.split(separator: "\n").first { $0.hasPrefix("Rss:") }
        return (line?.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0) * 1024
    }

    /// Returns the highest RSS that a process has had, in bytes.
    static func peak(of process: Int32 = getpid()) throws -> Int {
        try ProcessFile.number("VmHWM", in: "status", of: process) * 1024
    }

    /// Returns the memory limit that the manual recommends for a container, in MiB.
    static func containerLimit(memoryMegabytes: Int) -> Double {
        1.5 * Double(memoryMegabytes) + 64
    }

    /// This process's RSS in bytes according to the kernel's cached counters. It is cheap to read but can be off by a few hundred KiB.
    static var quick: Int {
        let fields = ((try? String(contentsOfFile: "/proc/self/statm", encoding: .utf8)) ?? "").split(separator: " ")
        return (fields.count > 1 ? Int(fields[1]) ?? 0 : 0) * Int(sysconf(Int32(_SC_PAGESIZE)))
    }
}

extension Measurements {
    /// Adds a process's peak memory, compared with the manual's limit for a peer that has `memoryMegabytes`.
    mutating func addPeakMemory(_ metric: String, bytes: Int, memoryMegabytes: Int) {
        let limit = ResidentMemory.containerLimit(memoryMegabytes: memoryMegabytes)
        add(metric, Double(bytes) / Double(1 << 20), "MiB", peer: ("recommended limit", limit))
    }
}
