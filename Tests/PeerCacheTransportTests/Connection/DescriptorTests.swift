import Foundation
import Logging
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheTransport
import Testing
import PeerCacheTestTraits

/// Tests running out of file descriptors, and their inheritance by child processes.
@Suite(.realTime, .serialized, .timeLimit(.minutes(1))) struct DescriptorTests {
    private func cpuSeconds(of loop: any EventLoop) async throws -> Double {
        try await loop.submit {
            var time = timespec()
            clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
            return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
        }.get()
    }

    private func setLimit(_ count: rlim_t) throws -> rlim_t {
        #if canImport(Glibc)
        let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        #else
        let resource = RLIMIT_NOFILE
        #endif
        var limit = rlimit()
        getrlimit(resource, &limit)
        let before = limit.rlim_cur
        limit.rlim_cur = count
        try #require(setrlimit(resource, &limit) == 0)
        return before
    }

    /// This test uses up all file descriptors. That can crash the process, because Dispatch periodically opens files to monitor its threads
    /// and treats a failure as fatal. Run the test alone, with `PEERCACHE_NO_FILES=1 Tests/run --filter acceptingPauses`.
    @Test(.enabled(if: ProcessInfo.processInfo.environment["PEERCACHE_NO_FILES"] != nil, "this test can terminate the test process"))
    func acceptingPausesWhenDescriptorsRunOut() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let lines = Recorder<String>()
        let bench = try await TransportFixture {
            $0.group = group
            $0.logger = Logger(label: "test") { _ in LineRecorder(lines: lines) }
        }
        let introduction = try bench.introduction(of: PeerID(high: 1, low: 1))
        let free = dup(0)
        close(free)
        let before = try setLimit(rlim_t(free + 1))
        let peer = Result { try RawPeer(port: bench.port) }  // Uses the last descriptor.
        func warnings() -> [String] {
            lines.all.filter { $0.contains("Cannot open more connections") }
        }
        let isWarned = try await eventually { !warnings().isEmpty }
        let begin = try await cpuSeconds(of: group.next())
        try await Task.sleep(for: .seconds(1))
        let used = try await cpuSeconds(of: group.next()) - begin
        _ = try setLimit(before)
        #expect(isWarned)
        #expect(warnings().count == 1, "\(lines.all)")
        #expect(warnings()[0].contains(" \(free + 1) open files"), "\(lines.all)")
        #expect(used < 0.1, "the event loop was busy for \(used) of 1 s")
        let connected = UncheckedBox(try peer.get())
        #expect(try await RawPeer.blocking { connected.value.write(introduction) })
        #expect(try await RawPeer.blocking { connected.value.readAnswer() })
        await bench.stop()
        try await group.shutdownGracefully()
    }

    #if os(Linux)
    /// An inherited socket would keep the port open after this process is killed.
    @Test func childProcessesInheritNoSocket() async throws {
        let first = try await TransportFixture(PeerID(high: 1, low: 1))
        let seed = first.address
        let second = try await TransportFixture(PeerID(high: 2, low: 2)) { $0.discovery = { [seed] } }
        #expect(try await eventually { first.transport.directory.all().count + second.transport.directory.all().count == 2 })
        let ports = [first.port, second.port].map { ":" + String(Int($0) + 0x10000, radix: 16, uppercase: true).dropFirst() }
        // Read to the end, because the kernel returns this file in pieces.
        let table = try #require(FileHandle(forReadingAtPath: "/proc/self/net/tcp")).readDataToEndOfFile()
        let sockets = String(decoding: table, as: UTF8.self).split(separator: "\n").compactMap { line in
            let fields = line.split(separator: " ")
            return ports.contains { fields[1].hasSuffix($0) || fields[2].hasSuffix($0) } && fields[9] != "0" ? "socket:[\(fields[9])]" : nil
        }
        #expect(sockets.count >= 4, "two listeners and both ends of a connection")
        let child = try #require(popen("ls -l /proc/self/fd", "r"))
        var bytes = [UInt8](repeating: 0, count: 65_536)
        let count = fread(&bytes, 1, bytes.count, child)
        pclose(child)
        let listing = String(decoding: bytes.prefix(count), as: UTF8.self)
        #expect(listing.contains("pipe:"))
        for socket in sockets {
            #expect(!listing.contains(socket))
        }
        await second.stop()
        await first.stop()
    }
    #endif
}
