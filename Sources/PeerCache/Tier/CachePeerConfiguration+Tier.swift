internal import PeerCacheEngine
internal import PeerCacheRedisClient
internal import PeerCacheTier

extension CachePeerConfiguration {
    /// A store behind the cluster: see `tier`.
    public struct Tier: Sendable {
        private enum Kind: Sendable {
            case redis(String)
            case store(any TierStore)
        }
        private let kind: Kind
        let keepFor: Duration
        let timeout: Duration

        /// A server that speaks the protocol of Redis: Redis 5 or later, Valkey, Dragonfly. Give it `maxmemory-policy allkeys-lru` (Dragonfly:
        /// `--cache_mode=true`), and no port that strangers reach.
        /// - Parameters:
        ///   - url: `redis://user:password@host:6379/0`; all but the host may be missing. One server that all peers reach: no replica, Sentinel or cluster.
        ///   - keepFor: values without a time to live are kept for so long, 1 min...365 days. Default 7 days.
        ///   - timeout: so long a read or write waits at most before this peer goes on without the tier, 10 ms...10 s; up to 100 ms more, and
        ///     longer for values of megabytes. Default 200 ms.
        public static func redis(_ url: String, keepFor: Duration = .seconds(604_800), timeout: Duration = .milliseconds(200)) -> Tier {
            Tier(kind: .redis(url), keepFor: keepFor, timeout: timeout)
        }

        /// A store of the application's own. The other parameters are those of ``redis(_:keepFor:timeout:)``.
        public static func store(
            _ store: any TierStore, keepFor: Duration = .seconds(604_800), timeout: Duration = .milliseconds(200)
        ) -> Tier {
            Tier(kind: .store(store), keepFor: keepFor, timeout: timeout)
        }

        /// Checks the settings; opens nothing.
        func makeStore(_ peer: CachePeerConfiguration) throws(PeerCacheError) -> any TierBackend {
            func check(_ isValid: Bool, _ property: String, _ value: Duration, _ allowed: String) throws(PeerCacheError) {
                if !isValid { throw PeerCacheError(.invalidConfiguration, "tier: \(property) is \(value); \(allowed)") }
            }
            try check(.seconds(60)...(.seconds(365 * 86_400)) ~= keepFor, "keepFor", keepFor, "use 1 min...365 days")
            try check(.milliseconds(10)...(.seconds(10)) ~= timeout, "timeout", timeout, "use 10 ms...10 s")
            switch kind {
            case .store(let store): return CustomTier(store: store)
            case .redis(let url):
                let address: RedisAddress
                do { address = try RedisAddress(url) } catch { throw PeerCacheError(.invalidConfiguration, "tier: \(error)") }
                return RedisTierStore(
                    address, group: peer.eventLoopGroup, valueBytesMax: peer.limits.valueBytesMax + TierRecord.overhead,
                    logger: peer.logger)
            }
        }
    }
}

private struct CustomTier: TierBackend {
    let store: any TierStore

    func connect() async throws -> String { try await store.connect() }
    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] { try await store.read(keys) }
    func write(_ entries: [TierWrite]) async throws -> [Bool] { try await store.write(entries.map(TierEntry.init)) }
}
