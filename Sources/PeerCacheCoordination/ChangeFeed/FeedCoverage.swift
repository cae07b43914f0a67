internal import PeerCache
internal import PeerCacheEngine

/// What one instance's feed keeps fresh. The holder publishes its coverage in its lease, and each ``FeedStandby`` compares it with its own.
///
/// Peers exchange it as JSON. To stay compatible, add only optional properties.
struct FeedCoverage: Codable, Equatable, Sendable {
    /// The hashes of the names of the caches whose rows the instance can apply.
    let caches: [UInt64]
    /// The hashes of the names of the rules that the instance checks.
    let rules: [UInt64]
    /// The database that the instance reads, if that is known.
    let database: String?

    init(caches: [String], rules: [ChangeFeed.Rule], database: String?) {
        self.caches = caches.map { publicHash($0) }
        self.rules = rules.map { publicHash($0.name) }
        self.database = database
    }

    /// Returns those of another instance's caches that this coverage lacks, or for which it lacks one of that instance's rules.
    func missing(of otherCaches: [String], rules otherRules: [ChangeFeed.Rule]) -> Set<String> {
        let coveredCaches = Set(caches)
        let coveredRules = Set(rules)
        let uncheckedCaches = Set(otherRules.filter { !coveredRules.contains(publicHash($0.name)) }.map(\.target.cache))
        return Set(otherCaches.filter { !coveredCaches.contains(publicHash($0)) || uncheckedCaches.contains($0) })
    }
}

extension CachePeer {
    /// The sorted names under which a row reaches one of the application's caches.
    var feedCacheNames: [String] {
        let registered = keyTypes.withLock { Array($0.keys) }.filter { !$0.hasPrefix(FeedBatch.reservedPrefix) }
        let linked = registered.flatMap { engine.links.names(linkedTo: $0) }
        return Set(registered + linked).sorted()
    }
}
