internal import PeerCacheEngine

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// The most memory that this process may use, as limited by the machine or its container's cgroups. It bounds the `memory` setting.
struct MemoryCeiling: Equatable {
    var bytes: UInt64
    /// The origin of the limit, for messages. This is "the memory of this machine" or the file that sets the limit.
    var source: String

    /// Returns the lowest limit that applies. The candidates are the machine's memory, the process's cgroups, and their ancestors.
    /// - Parameter root: The directory that contains `proc` and `sys`. Tests override it.
    static func current(machineBytes: UInt64 = ProcessInfo.processInfo.physicalMemory, root: String = "") -> MemoryCeiling {
        var ceiling = MemoryCeiling(bytes: machineBytes, source: "the memory of this machine")
        for file in files(groups: text(root + "/proc/self/cgroup") ?? "") {
            // If there is no limit, cgroup v2 reports `max`, and v1 reports a number larger than any machine's memory.
            guard let bytes = text(root + file).flatMap({ UInt64($0) }), bytes < ceiling.bytes else { continue }
            ceiling = MemoryCeiling(bytes: bytes, source: "the limit in \(file)")
        }
        return ceiling
    }

    /// Returns the files that may contain a memory limit for each cgroup and its ancestors. Many of them may not exist, because a container
    /// often sees its own cgroup as the root, regardless of its path on the host. The caller skips those files.
    /// - Parameter groups: Lines of the form `number:controllers:path`. cgroup v2 has one line, with the number 0 and no controllers.
    private static func files(groups: String) -> [String] {
        groups.split(separator: "\n").flatMap(files(group:))
    }

    private static func files(group line: Substring) -> [String] {
        let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        guard fields.count == 3 else { return [] }
        let number = fields[0]
        let controllers = fields[1]
        let path = fields[2]

        let mountPoint: String
        let file: String
        if number == "0", controllers.isEmpty {
            mountPoint = "/sys/fs/cgroup"
            file = "memory.max"
        } else if controllers.split(separator: ",").contains("memory") {
            mountPoint = "/sys/fs/cgroup/memory"
            file = "memory.limit_in_bytes"
        } else {
            return []
        }

        var folder = mountPoint
        var files = ["\(folder)/\(file)"]
        for component in path.split(separator: "/") where component != ".." {
            folder += "/\(component)"
            files.append("\(folder)/\(file)")
        }
        return files.reversed()
    }

    private static func text(_ path: String) -> String? {
        guard var bytes = try? SmallFile.read(path) else { return nil }
        if bytes.last == UInt8(ascii: "\n") {
            bytes.removeLast()
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
