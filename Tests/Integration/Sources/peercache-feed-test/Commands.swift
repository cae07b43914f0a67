import Foundation
import PeerCache
import PeerCacheCoordination
import Synchronization

/// Executes a script's commands, such as `{"get": {"cache": "products", "keys": ["7"]}}`. Each answer is one line of JSON, either
/// `{"result": …}` or `{"error": "…"}`. The script waits for an answer before it sends the next command.
struct Commands: Sendable {
    private enum Command: Decodable {
        case status
        case get(cache: String, keys: [String])
        /// Returns the nanoseconds of the machine's monotonic clock at which this instance first served the price.
        case awaitPrice(id: Int, price: String)
        case delayDeletions(isEnabled: Bool)
        /// Makes the feed's next poll hang.
        case hang
    }

    private struct Status: Encodable {
        var isReady: Bool
        var owners: Int
        var loads: Int
        var isHolder: Bool
        var rejectedRows: Int
        var triggerProblems: [String]
        var triggerErrors: Int
        var hasDatabaseMismatch: Bool
        var databaseFailures: Int
        var delayedDeletions: Int
        var fetches: Int
    }

    private static let pollInterval = Duration.milliseconds(5)

    let peer: CachePeer
    let catalog: Catalog
    let connection: FeedConnection
    let feed: ChangeFeed

    func answer(_ line: String) async {
        do {
            let command = try JSONDecoder().decode(Command.self, from: Data(line.utf8))
            let result = try await execute(command)
            try write(result, as: "result")
        } catch {
            try? write("\(error)", as: "error")
        }
    }

    private func execute(_ command: Command) async throws -> any Encodable {
        switch command {
        case .status:
            return status
        case .get(let cache, let keys):
            return try await catalog.get(keys, from: cache)
        case .awaitPrice(let id, let price):
            while try await !catalog.shows(price: price, of: id) {
                try await Task.sleep(for: Self.pollInterval)
            }
            return DispatchTime.now().uptimeNanoseconds
        case .delayDeletions(let isEnabled):
            connection.delaysDeletions.store(isEnabled, ordering: .relaxed)
            return isEnabled
        case .hang:
            connection.hangsNextPoll.store(true, ordering: .relaxed)
            return true
        }
    }

    private var status: Status {
        let snapshot = peer.snapshot()
        let feedStatus = feed.status
        return Status(
            isReady: peer.readiness.isReady,
            owners: snapshot.members.count { $0.ownedSlots > 0 },
            loads: snapshot.caches.values.reduce(0) { $0 + Int($1.loads) },
            isHolder: feedStatus.isHolder,
            rejectedRows: feedStatus.rejectedRows,
            triggerProblems: feedStatus.triggerProblems,
            triggerErrors: feedStatus.triggerErrors,
            hasDatabaseMismatch: feedStatus.hasDatabaseMismatch,
            databaseFailures: feedStatus.databaseFailures,
            delayedDeletions: connection.delayedDeletions.load(ordering: .relaxed),
            fetches: connection.fetches.load(ordering: .relaxed)
        )
    }

    private func write(_ value: some Encodable, as field: String) throws {
        let json = try JSONEncoder().encode([field: value])
        try FileHandle.standardOutput.write(contentsOf: json + Data("\n".utf8))
    }
}
