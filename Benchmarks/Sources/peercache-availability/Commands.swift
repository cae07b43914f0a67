import PeerCache

/// Executes the script's commands. A command is one line, and its answer is a record with the command's name.
///
/// | Command | Effect or answer |
/// | --- | --- |
/// | `load RATE`, `drain` | Sets the mixed load's calls per second; ends that load |
/// | `status` | Whether the peer is ready, the number of live members, and the reasons for not being ready |
/// | `admin`, `queued` | The admin address; the number of invalidations that await a retry |
/// | `plant`, `audit FILE` | Creates the sessions that the load reads; counts the listed sessions that are lost |
/// | `fill COUNT`, `missing COUNT` | Stores small entries; counts those that are lost |
/// | `hog SECONDS SLICE_MILLISECONDS` | Starts a ``PoolHog`` |
/// | `watch` | Starts an ``OwnershipWatch`` |
/// | `owned`, `read CALLERS KEY...`, `invalidate KEY...` | Finds one of the ``Items`` that this peer owns; reads some; invalidates some |
/// | `warm`, `change KIND KEY...` | Reads ``NearValues`` and lists their keys; writes some and lists the durations |
/// | `throughput SECONDS CALLERS` | The reads per second and the longest read of a ``ClosedLoop`` |
struct Commands: Sendable {
    private static let done = "done"

    let peer: CachePeer
    let workload: Workload
    let items: Items
    let nearValues: NearValues
    let load: OpenLoop

    private struct Command {
        let name: String
        let arguments: [String]

        /// The arguments that are counts or keys.
        var numbers: [Int] { arguments.compactMap { UInt32($0) }.map { Int($0) } }
    }

    static func status(of peer: CachePeer) -> String {
        let readiness = peer.readiness
        let liveMembers = peer.snapshot().members.count { $0.status == "alive" }
        return "\(readiness.isReady) \(liveMembers) \(readiness.reasons.joined(separator: "; "))"
    }

    func readUntilEndOfInput() {
        while let line = readLine() {
            let words = line.split(separator: " ").map(String.init)
            guard let name = words.first else { continue }
            let command = Command(name: name, arguments: Array(words.dropFirst()))
            if let answer = answerWithoutPool(command) {
                record(name, answer)
                continue
            }
            Task {
                do {
                    record(name, try await answer(command))
                } catch {
                    record(name, "error \(error)")
                }
            }
        }
    }

    /// Handles the commands that must keep their order or work while the pool is blocked. Returns nil for the others.
    private func answerWithoutPool(_ command: Command) -> String? {
        let numbers = command.numbers
        switch command.name {
        case "load" where numbers.count == 1:
            load.setRate(callsPerSecond: numbers[0])
        case "hog" where numbers.count == 2:
            PoolHog.start(for: .seconds(numbers[0]), slice: .milliseconds(numbers[1]))
        case "watch":
            OwnershipWatch.start(on: peer)
        case "admin":
            return peer.adminAddress ?? "none"
        case "queued":
            return "\(peer.snapshot().invalidationsWaiting)"
        case "status":
            return Self.status(of: peer)
        default:
            return nil
        }
        return Self.done
    }

    private func answer(_ command: Command) async throws -> String {
        let numbers = command.numbers
        switch command.name {
        case "drain":
            await load.drain()
        case "plant":
            try await workload.plantSessions()
        case "audit" where command.arguments.count == 1:
            let ids = try words(inFile: command.arguments[0])
            return "\(try await workload.countLostSessions(among: ids))"
        case "fill" where numbers.count == 1:
            try await workload.fillBallast(count: numbers[0])
        case "missing" where numbers.count == 1:
            return try await workload.describeMissingBallast(count: numbers[0])
        case "owned":
            return "\(try await items.firstKey(ownedBy: peer))"
        case "read" where numbers.count > 1:
            try await items.read(Array(numbers.dropFirst()), callersPerKey: numbers[0])
        case "invalidate":
            await items.invalidate(numbers)
        case "warm":
            let keys = try await nearValues.warm()
            return keys.map { "\($0)" }.joined(separator: " ")
        case "change" where !command.arguments.isEmpty:
            guard let kind = NearValues.Kind(rawValue: command.arguments[0]) else {
                throw ServiceError(description: "The kind of value must be leased or ordinary.")
            }
            let durations = try await nearValues.change(numbers, of: kind)
            return durations.map { "\($0)" }.joined(separator: " ")
        case "throughput" where numbers.count == 2:
            let loop = ClosedLoop(rows: workload.rows, duration: .seconds(numbers[0]))
            let result = try await loop.measure(callers: numbers[1])
            return "\(result.readsPerSecond) \(result.longestRead.inSeconds)"
        default:
            throw ServiceError(description: "The command is unknown or has the wrong arguments.")
        }
        return Self.done
    }
}
