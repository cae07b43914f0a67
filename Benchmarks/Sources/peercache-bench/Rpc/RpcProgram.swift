import ArgumentParser
import Foundation

/// Drives one of two external load generators whose results are compared with PeerCache's:
/// - The Go program in `Benchmarks/Peers/rpc` calls a memcached server, or calls two groupcache peers over HTTP.
/// - The C program in `Benchmarks/Peers/floor` is the baseline. It does nothing but exchange bytes between two processes.
final class RpcProgram: Baseline {
    enum System: String {
        case memcached
        case groupcache
        case floor
    }

    private let system: System
    private let callers: ChildProcess
    private let server: ServerProcess?
    private let peers: [ChildProcess]
    private var serverProcesses: [Int32] { peers.map(\.processIdentifier) + (server.map { [$0.processIdentifier] } ?? []) }

    /// Starts the programs and waits until the keys are stored. Returns nil if the system is not installed or the program has not been
    /// built.
    init?(_ system: System, keys: Int, valueBytes: Int) throws {
        let program = BaselineProgram.folder + (system == .floor ? "/floor" : "/rpc-load")
        guard FileManager.default.fileExists(atPath: program),
            system != .memcached || ChildProcess.output(of: "memcached", ["--version"]) != nil
        else {
            Report.progress("\(system.rawValue) is not installed or built; skipping the comparison. Run Benchmarks/Peers/build.")
            return nil
        }
        self.system = system
        switch system {
        case .memcached:
            let server = try ServerProcess("memcached -p PORT -l 127.0.0.1 -U 0 -m 1024 -c 4096 -u $(id -un)")
            self.server = server
            peers = []
            callers = try ChildProcess(program, ["memcached", "\(server.port)", "\(keys)", "\(valueBytes)"])
        case .groupcache:
            server = nil
            peers = try (0..<2).map { _ in try ChildProcess(program, ["groupcache-peer", "\(valueBytes)"]) }
            let urls = try peers.map { try $0.readLine() }.joined(separator: ",")
            callers = try ChildProcess(program, ["groupcache", urls, "\(keys)", "\(valueBytes)"])
        case .floor:
            server = nil
            peers = []
            callers = try ChildProcess(program, [])
        }
        _ = try callers.readLine()
    }

    func name(of operation: RpcLoad.Operation, callers: Int) -> String? {
        switch (system, operation) {
        case (.memcached, .remove):
            "memcached delete"
        case (.memcached, _):
            "memcached \(operation)"
        case (.groupcache, .get):
            "groupcache Get"
        case (.floor, .get) where callers == 1:
            "floor"
        case (.groupcache, _), (.floor, _):
            nil
        }
    }

    func run(_ operation: RpcLoad.Operation, callers count: Int, seconds: Double) throws -> LoadResult {
        let before = try Clock.processNanoseconds(of: serverProcesses)
        try callers.send("\(operation) \(count) \(seconds)")
        let result = try callers.readResponse(LoadResult.self).withServerCPUTime(by: serverProcesses, since: before)
        if operation == .remove {
            try callers.send("fill")
            _ = try callers.readLine()
        }
        return result
    }

    func stop() {
        callers.stop()
        for peer in peers {
            peer.stop()
        }
        server?.stop()
    }
}
