import PeerCache
import PeerCacheCoordination
import Synchronization

/// The caches of a ``DeployedService``, and the calls that the script can make on them.
struct DeployedWorkload: Sendable {
    private static let done = "done"
    /// The script writes the version of each row to this file.
    private static let databaseFile = "database"
    private static let queryTime = Duration.milliseconds(5)
    /// The values outlive any scenario, so that no expiry looks like a loss or hides a stale value.
    private static let rowOptions = CacheOptions.reloadable(ttl: .hours(24))
    private static let sessionTTL = Duration.seconds(3_600)
    private static let claimDuration = Duration.seconds(3_600)
    private static let singletonTrialTime = Duration.seconds(3)
    private static let fillBatchSize = 100
    /// The ballast's loader returns this value, which shows that the original entry was lost.
    private static let reloadedBallast = "reloaded"

    private let peer: CachePeer
    private let rows: Cache<Int, Int>
    private let ballast: Cache<Int, String>
    private let sessions: SessionStore

    init(peer: CachePeer) {
        self.peer = peer
        rows = peer.cache("rows", key: Int.self, value: Int.self, options: Self.rowOptions) { row in try await Self.queryVersion(of: row) }
        ballast = peer.cache("ballast", key: Int.self, value: String.self, options: Self.rowOptions) { _ in Self.reloadedBallast }
        sessions = SessionStore(peer, options: .sessions(ttl: Self.sessionTTL))
    }

    private static func queryVersion(of row: Int) async throws -> Int {
        let versions = try words(inFile: databaseFile)
        guard versions.indices.contains(row), let version = Int(versions[row]) else {
            throw ServiceError(description: "The database file has no row \(row).")
        }
        try await Task.sleep(for: queryTime)
        return version
    }

    /// Makes one call, and returns its outcome.
    func perform(_ kind: String, key: String) async throws -> String {
        switch (kind, Int(key)) {
        case ("login", _):
            try await sessions.set(key, "user")
        case ("logout", _):
            try await sessions.remove(key)
        case ("check", _):
            let user = try await sessions.get(key, as: String.self)
            return user == nil ? "absent" : "present"
        case ("read", let row?):
            // A missing row counts as older than every version.
            let version = try await rows.get(row) ?? -1
            return "\(version)"
        case ("invalidate", let row?):
            await rows.invalidate(row)
        case ("confirm", let row?):
            try await rows.invalidateConfirmed(row)
        case ("claim", _):
            let isGranted = try await peer.claim(key, for: Self.claimDuration)
            return isGranted ? "granted" : "refused"
        case ("singleton", _):
            let hasRun = try await trySingleton(named: key)
            return hasRun ? "ran" : "idle"
        case ("uncached", let row?):
            _ = try await Self.queryVersion(of: row)
        case ("sample", let index?):
            let value = try await ballast.get(index)
            return value == Self.reloadedBallast ? "cold" : "warm"
        default:
            throw ServiceError(description: "The call is unknown or has the wrong key.")
        }
        return Self.done
    }

    /// Competes for a singleton briefly, and returns whether its work has started.
    private func trySingleton(named name: String) async throws -> Bool {
        let hasRun = Atomic(false)
        let singleton = peer.singleton(name) { _ in
            hasRun.store(true, ordering: .relaxed)
            try await Task.sleep(for: Self.singletonTrialTime)
        }
        let competition = Task { try await singleton.run() }
        defer { competition.cancel() }
        try await Task.sleep(for: Self.singletonTrialTime)
        return hasRun.load(ordering: .relaxed)
    }

    func fillBallast(count: Int, valueBytes: Int) async throws {
        let value = String(repeating: "x", count: valueBytes)
        for first in stride(from: 0, to: count, by: Self.fillBatchSize) {
            let keys = first..<min(first + Self.fillBatchSize, count)
            let entries = keys.map { ($0, value) }
            try await ballast.setMany(Dictionary(uniqueKeysWithValues: entries))
        }
    }
}
