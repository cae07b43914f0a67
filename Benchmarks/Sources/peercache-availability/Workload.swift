import PeerCache
import PeerCacheCoordination

/// The caches of a typical service, and the calls that it makes.
struct Workload: Sendable {
    enum Call: CaseIterable {
        /// Queries the database directly. If this is slow, the machine is too busy.
        case uncached
        case read, derived, invalidate, dependent, tag, take
        case get, set, touch

        /// The call's share of the mixed load.
        var percent: Int {
            switch self {
            case .read: 40
            case .get: 15
            case .uncached, .take: 10
            case .invalidate, .set, .touch: 5
            case .derived: 4
            case .dependent, .tag: 3
            }
        }
    }

    enum Outcome {
        case ok
        /// A planted session was not found.
        case missing
    }

    static let hotKeys = 0..<100
    private static let allKeys = 0..<1_000_000
    private static let limiterKeys = 0..<1_000
    private static let plantedSessions = 0..<2_000
    /// The values outlive any scenario, so that no expiry looks like a loss or hides a stale value.
    private static let rowOptions = CacheOptions.reloadable(ttl: .hours(24))
    private static let sessionTTL = Duration.seconds(3_600)
    private static let queryTime = Duration.milliseconds(5)
    private static let rowBytes = 100

    let rows: Cache<Int, String>
    private let products: Cache<Int, String>
    private let pages: Cache<Int, String>
    private let lists: Cache<Int, String>
    /// Entries that only give handoffs something to move.
    private let ballast: Cache<Int, String>
    private let sessions: Cache<String, String>
    private let limiter: RateLimiter<Int>

    init(peer: CachePeer) {
        rows = peer.cache("rows", key: Int.self, value: String.self, options: Self.rowOptions) { _ in
            record("loader")
            return try await Self.queryDatabase()
        }
        let products = peer.cache("products", key: Int.self, value: String.self, options: Self.rowOptions) { _ in
            try await Self.queryDatabase()
        }
        self.products = products
        var pageOptions = Self.rowOptions
        pageOptions.dependsOn = [products]
        pages = peer.cache("pages", key: Int.self, value: String.self, options: pageOptions) { try await products.get($0) }
        lists = peer.cache("lists", key: Int.self, value: String.self, options: Self.rowOptions)
        ballast = peer.cache("ballast", key: Int.self, value: String.self, options: Self.rowOptions)
        sessions = peer.cache("sessions", key: String.self, value: String.self, options: .sessions(ttl: Self.sessionTTL))
        limiter = peer.rateLimiter("api", key: Int.self, limit: 1_000, per: .seconds(60))
    }

    private static func queryDatabase() async throws -> String {
        try await Task.sleep(for: queryTime)
        return String(repeating: "x", count: rowBytes)
    }

    func perform(_ call: Call) async throws -> Outcome {
        let hotKey = Int.random(in: Self.hotKeys)
        let row = Bool.random() ? hotKey : Int.random(in: Self.allKeys)
        let session = "planted-\(Int.random(in: Self.plantedSessions))"
        switch call {
        case .uncached:
            _ = try await Self.queryDatabase()
        case .read:
            _ = try await rows.get(row)
        case .derived:
            _ = try await pages.get(hotKey)
        case .invalidate:
            await rows.invalidate(row)
        case .dependent:
            await products.invalidate(hotKey)
        case .tag:
            await lists.invalidate(tagged: "product:\(hotKey)")
        case .take:
            _ = await limiter.take(Int.random(in: Self.limiterKeys))
        case .get:
            guard try await sessions.get(session) != nil else { return .missing }
        case .touch:
            guard try await sessions.touch(session, ttl: Self.sessionTTL) != nil else { return .missing }
        case .set:
            let login = "login-\(UInt64.random(in: 0 ... .max))"
            try await sessions.set(login, "user")
            record("session", login)
        }
        return .ok
    }

    func plantSessions() async throws {
        let ids = Self.plantedSessions.map { "planted-\($0)" }
        try await sessions.setMany(Dictionary(uniqueKeysWithValues: ids.map { ($0, "user") }))
        for id in ids {
            record("session", id)
        }
    }

    func countLostSessions(among ids: [String]) async throws -> Int {
        let found = try await sessions.getMany(ids)
        return ids.count - found.count
    }

    func fillBallast(count: Int) async throws {
        let entries = (0..<count).map { ($0, "small value number \($0)") }
        try await ballast.setMany(Dictionary(uniqueKeysWithValues: entries))
    }

    /// Returns the number of missing entries, followed by an explanation of the first one.
    func describeMissingBallast(count: Int) async throws -> String {
        let keys = 0..<count
        let found = try await ballast.getMany(keys)
        guard let key = keys.first(where: { found[$0] == nil }) else { return "0" }
        let explanation = try await ballast.explain(key)
        return "\(count - found.count), such as \(key): \(explanation)"
    }
}
