import Foundation
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests how a container's memory limit is detected, using cgroup files in the kernel's format.
@Suite(.parallel) struct MemoryCeilingTests {
    struct Case: Sendable, CustomTestStringConvertible {
        let testDescription: String
        let files: [String: String]
        let bytes: UInt64
        let source: String
    }

    private static let machine: UInt64 = 64 << 30

    static let cases: [Case] = [
        Case(testDescription: "no control groups", files: [:], bytes: machine, source: "the memory of this machine"),
        Case(
            testDescription: "version 2, the container's group is the root",
            files: ["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/memory.max": "536870912\n"],
            bytes: 512 << 20,
            source: "the limit in /sys/fs/cgroup/memory.max"
        ),
        Case(
            testDescription: "version 2, no limit",
            files: ["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/memory.max": "max\n"],
            bytes: machine,
            source: "the memory of this machine"
        ),
        Case(
            testDescription: "version 2, a parent group has a lower limit",
            files: [
                "/proc/self/cgroup": "0::/system.slice/shop.service/web\n",
                "/sys/fs/cgroup/system.slice/shop.service/web/memory.max": "4294967296\n",
                "/sys/fs/cgroup/system.slice/shop.service/memory.max": "1073741824\n",
                "/sys/fs/cgroup/system.slice/memory.max": "max\n",
            ],
            bytes: 1 << 30,
            source: "the limit in /sys/fs/cgroup/system.slice/shop.service/memory.max"
        ),
        Case(
            testDescription: "version 1, the path is the host's",
            files: [
                "/proc/self/cgroup": "12:cpu,cpuacct:/docker/ab\n4:memory:/docker/ab\n0::/docker/ab\n",
                "/sys/fs/cgroup/memory/memory.limit_in_bytes": "268435456\n",
            ],
            bytes: 256 << 20,
            source: "the limit in /sys/fs/cgroup/memory/memory.limit_in_bytes"
        ),
        Case(
            testDescription: "version 1, no limit",
            files: [
                "/proc/self/cgroup": "4:memory:/docker/ab\n",
                "/sys/fs/cgroup/memory/docker/ab/memory.limit_in_bytes": "9223372036854771712\n",
            ],
            bytes: machine,
            source: "the memory of this machine"
        ),
        Case(
            testDescription: "version 1, nested",
            files: [
                "/proc/self/cgroup": "4:hugetlb,memory:/kubepods/pod1/c\n",
                "/sys/fs/cgroup/memory/kubepods/pod1/c/memory.limit_in_bytes": "9223372036854771712\n",
                "/sys/fs/cgroup/memory/kubepods/pod1/memory.limit_in_bytes": "2147483648\n",
            ],
            bytes: 2 << 30,
            source: "the limit in /sys/fs/cgroup/memory/kubepods/pod1/memory.limit_in_bytes"
        ),
        Case(
            testDescription: "malformed files",
            files: ["/proc/self/cgroup": "x\n::\n0::/a:b\n", "/sys/fs/cgroup/memory.max": "\n", "/sys/fs/cgroup/a:b/memory.max": "-5\n"],
            bytes: machine,
            source: "the memory of this machine"
        ),
    ]

    @Test(arguments: cases) func smallestLimitApplies(_ test: Case) throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("peercache-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: root) }
        for (path, text) in test.files {
            let file = root.appendingPathComponent(path)
            try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
            try text.write(to: file, atomically: false, encoding: .utf8)
        }
        let ceiling = MemoryCeiling.current(machineBytes: Self.machine, root: root.path)
        #expect(ceiling == MemoryCeiling(bytes: test.bytes, source: test.source))
    }

    @Test func memoryAboveTheCeilingIsRejected() throws {
        var configuration = testConfiguration()
        configuration.memory = .gigabytes(8)
        let ceiling = MemoryCeiling(bytes: 512 << 20, source: "the limit in /sys/fs/cgroup/memory.max")
        let error = #expect(throws: PeerCacheError.self) { try configuration.validated(me: .random(), ceiling: ceiling) }
        #expect(error?.code == .invalidConfiguration)
        for part in ["memory is 8 GiB", "512 MiB", "/sys/fs/cgroup/memory.max"] {
            #expect(error?.message.contains(part) == true, "\(error?.message ?? "")")
        }
        configuration.memory = .megabytes(512)
        _ = try configuration.validated(me: .random(), ceiling: ceiling)
    }
}
