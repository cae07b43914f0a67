internal import PeerCacheEngine
internal import PeerCacheRedisClient
internal import PeerCacheTier

extension CachePeerConfiguration {
    /// The settings of a backing store behind the cluster. See the configuration's `tier` property.
    public struct Tier: Sendable {
        private enum Kind: Sendable {
            case redis(url: RedactedValue<String>, roots: String?)
            case store(CustomTier)
        }

        private let kind: Kind
        let keepFor: Duration
        let timeout: Duration

        /// Whether the store's values stay valid after it restarts or fails over. Defaults to false. Use the same value on all peers.
        ///
        /// Enable this for a persistent server that holds sessions. If the server does come back with older data, the peers can read
        /// values that were removed or overwritten, like any other client of that server.
        public var isDurable = false

        /// Uses a Redis-compatible server (Redis 5 or later, Valkey or Dragonfly). Configure it with `maxmemory-policy allkeys-lru`
        /// (Dragonfly: `--cache_mode=true`), and do not expose it to untrusted clients.
        /// - Parameters:
        ///   - url: A URL such as `redis://user:password@host:6379/0`, in which only the host is required. It must name a single server
        ///     that all peers can reach, not a replica, Sentinel or cluster. With the `TLS` trait, `rediss://` encrypts the connections
        ///     and verifies the server against the system's root certificates.
        ///   - keepFor: How long the tier keeps values that have no time to live, 1 min...365 days. Defaults to 7 days.
        ///   - timeout: How long a read or write waits before the tier counts as unavailable, 10 ms...10 s. Defaults to 200 ms. The
        ///     actual wait can be up to 100 ms longer, and longer still for values of several megabytes. Caches that require the tier,
        ///     such as sessions, wait for a slow server until the peer's `requestTimeout`.
        public static func redis(_ url: String, keepFor: Duration = .seconds(604_800), timeout: Duration = .milliseconds(200)) -> Tier {
            redis(url, roots: nil, keepFor: keepFor, timeout: timeout)
        }

        /// Uses a `rediss://` server whose certificate comes from a private certificate authority. Requires the `TLS` trait.
        ///
        /// `roots` is the path of a PEM file with the root certificates to trust, or nil to trust the system's. The file is read once,
        /// when the peer is created. The other parameters are the same as for ``redis(_:keepFor:timeout:)``.
        public static func redis(
            _ url: String,
            roots: String?,
            keepFor: Duration = .seconds(604_800),
            timeout: Duration = .milliseconds(200)
        ) -> Tier {
            Tier(kind: .redis(url: RedactedValue(url), roots: roots), keepFor: keepFor, timeout: timeout)
        }

        /// Uses a store that the application provides. The other parameters are the same as for ``redis(_:keepFor:timeout:)``.
        public static func store(
            _ store: any TierStore,
            keepFor: Duration = .seconds(604_800),
            timeout: Duration = .milliseconds(200)
        ) -> Tier {
            Tier(kind: .store(CustomTier(store: store)), keepFor: keepFor, timeout: timeout)
        }

        /// Validates the settings and creates the backend, but does not connect to it.
        func makeStore(_ peer: CachePeerConfiguration) throws(PeerCacheError) -> any TierBackend {
            func check(_ isValid: Bool, _ property: String, _ value: Duration, _ allowed: String) throws(PeerCacheError) {
                if !isValid {
                    let problem = SettingProblem(property: "tier", text: ": \(property) is \(value); \(allowed)")
                    throw PeerCacheError(.invalidConfiguration, problem)
                }
            }
            let year = Duration.hours(365 * 24)
            let keepForRange = Duration.minutes(1)...year
            let timeoutRange = Duration.milliseconds(10)...Duration.seconds(10)
            try check(keepForRange.contains(keepFor), "keepFor", keepFor, "use 1 min...365 days")
            try check(timeoutRange.contains(timeout), "timeout", timeout, "use 10 ms...10 s")
            switch kind {
            case .store(let store):
                return store
            case .redis(let url, let roots):
                let address: RedisAddress
                do {
                    address = try RedisAddress(url.value)
                } catch {
                    throw PeerCacheError(.invalidConfiguration, SettingProblem(property: "tier", text: ": \(error)"))
                }
                return RedisTierStore(
                    address,
                    tls: try makeTLS(for: address, roots: roots),
                    group: peer.eventLoopGroup,
                    valueBytesMax: peer.limits.valueBytesMax + TierRecord.overhead,
                    logger: peer.logger
                )
            }
        }

        private func makeTLS(for address: RedisAddress, roots: String?) throws(PeerCacheError) -> RedisTLS? {
            guard address.usesTLS else {
                guard roots != nil else { return nil }
                let text = " is set, but the tier's URL does not use TLS; use rediss://, or remove the setting"
                throw PeerCacheError(.invalidConfiguration, SettingProblem(property: "tier.roots", text: text))
            }

            // An attempt to connect makes two handshakes, so each gets half of its time. A stalled handshake then reports its own error
            // before the tier cancels the attempt.
            let connectTimeout = max(timeout, .seconds(1))
            do {
                return try RedisTLS(roots: roots, handshakeTimeout: connectTimeout / 2)
            } catch {
                throw PeerCacheError(.invalidConfiguration, error.problem)
            }
        }
    }
}

/// Adapts an application's ``TierStore`` to the internal backend protocol. The store may hold credentials.
private struct CustomTier: TierBackend, Redacted {
    let store: any TierStore

    var threads: TaskOwner.Threads { .application }

    func connect() async throws -> TierDataset {
        TierDataset(id: try await store.connect())
    }

    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        try await store.read(keys)
    }

    func write(_ entries: [TierWrite]) async throws -> [Bool] {
        try await store.write(entries.map(TierEntry.init))
    }

    /// The application owns the store, and may share it between peers.
    func close() {}
}
