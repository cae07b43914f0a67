internal import PeerCacheEngine

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// The most memory that this process may have, and who says so: the machine, or the control groups (cgroups) that containers are made of.
struct MemoryCeiling: Equatable {
    var bytes: UInt64
    /// For messages: "the memory of this machine", or the file that sets the limit.
    var source: String

    /// The smallest of the machine's memory and the limits of the process's groups. A group is bound by those around it as well.
    /// - Parameter root: the folder in which `proc` and `sys` are; for tests.
    static func current(machineBytes: UInt64 = ProcessInfo.processInfo.physicalMemory, root: String = "") -> MemoryCeiling {
        var ceiling = MemoryCeiling(bytes: machineBytes, source: "the memory of this machine")
        for file in files(groups: text(root + "/proc/self/cgroup") ?? "") {
            // Version 2 writes `max` for none, version 1 a number larger than any machine's memory.
            guard let bytes = text(root + file).flatMap({ UInt64($0) }), bytes < ceiling.bytes else { continue }
            ceiling = MemoryCeiling(bytes: bytes, source: "the limit in \(file)")
        }
        return ceiling
    }

    /// The files that may hold a limit: of each group and all around it. A container often sees its own group as the root, under whatever path
    /// the host has it; files that do not exist are left out by the reader.
    /// - Parameter groups: lines of `number:controllers:path`. Version 2 has one, with the number 0 and no controllers.
    private static func files(groups: String) -> [String] {
        groups.split(separator: "\n").flatMap { line -> [String] in
            let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3 else { return [] }
            let folder: String, file: String
            if parts[0] == "0", parts[1].isEmpty {
                (folder, file) = ("/sys/fs/cgroup", "memory.max")
            } else if parts[1].split(separator: ",").contains("memory") {
                (folder, file) = ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            } else {
                return []
            }
            var names = parts[2].split(separator: "/").filter { $0 != ".." }
            var files: [String] = []
            while true {
                files.append(([folder] + names.map(String.init) + [file]).joined(separator: "/"))
                if names.popLast() == nil { return files }
            }
        }
    }

    /// Without the line feed at the end.
    private static func text(_ path: String) -> String? {
        (try? SmallFile.read(path)).map { String(decoding: $0.last == 0x0A ? $0.dropLast() : $0[...], as: UTF8.self) }
    }
}
