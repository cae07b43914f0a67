import Foundation
import Synchronization

/// A child process that runs one member of a PeerCache or memberlist cluster and prints its membership events.
final class MemberChild {
    private struct Line: Decodable, Sendable {
        var time: Double
        var kind: String
        var peer: String
        var detail: String
    }

    private final class Lines: Sendable {
        let all = Mutex<[Line]>([])
    }

    /// The name by which the other members identify this one.
    let name: String
    let address: String
    private let process: ChildProcess
    private let lines = Lines()

    /// Waits until the process is listening.
    init(_ process: ChildProcess) throws {
        self.process = process
        var listens: Line?
        while listens == nil {
            let line = try JSONDecoder().decode(Line.self, from: Data(process.readLine().utf8))
            if line.kind == "listens" {
                listens = line
            }
        }
        name = listens?.peer ?? ""
        address = listens?.detail ?? ""
        process.forEachLine { [lines] text in
            guard let line = try? JSONDecoder().decode(Line.self, from: Data(text.utf8)) else { return }
            lines.all.withLock { $0.append(line) }
        }
    }

    static func peerCache(_ name: String, seeds: [String]) throws -> MemberChild {
        try MemberChild(ChildProcess.spawnSelf(["member"] + seeds.flatMap { ["--seed", $0] }))
    }

    /// Returns how many of the other `children` this member has seen join.
    func known(_ children: [MemberChild]) -> Int {
        let names = Set(children.map(\.name)).subtracting([name])
        return lines.all.withLock { lines in Set(lines.filter { $0.kind == "joined" && names.contains($0.peer) }.map(\.peer)).count }
    }

    /// Returns the time at which this member reported `peer` dead, in seconds since 1970, or nil if it has not.
    func timeOfDeath(of peer: String) -> Double? {
        lines.all.withLock { lines in lines.first { $0.kind == "dead" && $0.peer == peer }?.time }
    }

    func kill() {
        process.kill()
    }
}
