import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTesting

@testable import PeerCache
@testable import PeerCacheAdmin

/// Sample cluster states for testing the admin pages.
enum ClusterFixture: String, CaseIterable, Sendable {
    case three
    case fifty
    case dead
    case deploy
    case divided
    case alone
    case empty
    case names
    case failing
    case full
    case advised
    case nodes

    var status: ClusterStatus {
        switch self {
        case .three:
            return cluster(3)
        case .fifty:
            return cluster(50)
        case .dead:
            var status = cluster(5)
            status.members[2].markDead(cause: .crashed, seconds: 34)
            for index in [0, 1] {
                status.members[index].updateStatus { status in
                    status.reasons = ["1092 slots are being gathered"]
                    status.unsettled = 1092
                }
            }
            return status
        case .deploy:
            var status = cluster(12)
            status.members[4].status = .leaving
            status.members[4].updateStatus { $0.owed = 1200 }
            status.members[5].status = .left
            status.members[5].reported = nil
            status.members[5].timeSinceDeparture = .seconds(40)
            status.members[11].updateStatus { status in
                status.reasons = ["1365 slots are being gathered"]
                status.unsettled = 1365
                status.seconds = 8
                status.storeBytes = status.storeBytes / 12
                status.entries = status.entries / 12
            }
            return status
        case .divided:
            var status = cluster(6)
            for index in 3..<6 {
                status.members[index].updateStatus { $0.digest = "77aa12ee01c3f5d0" }
            }
            return status
        case .alone:
            return cluster(1)
        case .empty:
            var status = cluster(3)
            for index in status.members.indices {
                status.members[index].updateStatus { status in
                    status.caches = []
                    status.hotKeys = []
                    status.readTrend = []
                    status.loadTrend = []
                    status.storeBytes = 65_536
                    status.entries = 0
                }
            }
            return status
        case .names:
            var status = cluster(4)
            status.cluster = "<b>shop</b> & sons, the cluster with a name that goes on and on until 128 bytes are full of it"
            status.members[0].name = "<script>alert(1)</script>"
            status.members[1].name = "shop-frontend-7d9c5bfb8f-x2x9k.production.eu-central-1.internal"
            status.members[2].name = "\u{202E}desrever"
            status.members[3].name = ""
            status.members[0].updateStatus { status in
                status.caches[0].name = "products-by-category-and-region-and-currency-v2-with-a-name-of-nearly-a-hundred-bytes-in-all"
                status.caches[1].name = "<img src=x onerror=alert(1)>"
                status.hotKeys[0].key = "https://shop.example/products?category=lamps&sort=price&page=…"
            }
            return status
        case .failing:
            var status = cluster(8)
            status.members[2].markDead(cause: .crashed, seconds: 34)
            for index in status.members.indices {
                status.members[index].updateStatus { status in
                    for cache in 0..<2 {
                        status.caches[cache].loadErrors = status.caches[cache].loads / 3
                        status.caches[cache].failure = .init(
                            text: "connection refused\nby 10.0.0.7:5432, try \(index)",
                            seconds: 120,
                            staleSeconds: 3_480 + cache
                        )
                    }
                }
            }
            return status
        case .advised:
            var status = cluster(3)
            for index in status.members.indices {
                status.members[index].updateStatus { status in
                    status.storeBytes = status.storeLimit
                    status.hitsLostByHalf = 9_000
                    status.hitsGainedByDouble = 14_000
                    status.caches[0].misses += 20_000
                    status.caches[1].costs = .init(readSeconds: 900, loadSeconds: 4, isUseless: true)
                }
            }
            return status
        // A cluster of `peercache-node` processes with 16 Redis databases. Only one database is in use, and the second node is evicting its
        // entries.
        case .nodes:
            var status = cluster(3)
            status.memorySetting = "--memory"
            for index in status.members.indices {
                status.members[index].updateStatus { status in
                    status.caches = (0..<16).map { number in
                        var cache = PeerStatus.Cache.sample(
                            "redis-\(number)",
                            reads: number == 5 ? 9_000 : 0,
                            near: 0,
                            loads: 0,
                            entries: number == 5 ? 800 : 0,
                            size: 300
                        )
                        cache.hasLoader = false
                        cache.isIrreplaceable = false
                        cache.evictions = number == 5 && index == 1 ? 420 : 0
                        return cache
                    }
                    status.evictions = index == 1 ? 420 : 0
                    status.hotKeys = []
                    status.redisClients = .init(clients: 10 + index, clientsMax: 4096, commandsPerSecond: 150)
                }
            }
            return status
        // External clients request an ever-growing number of distinct pages.
        case .full:
            var status = cluster(3)
            for index in status.members.indices {
                status.members[index].updateStatus { status in
                    status.storeBytes = status.storeLimit
                    status.evictions = 30_000
                    let writes = status.caches[1].misses + 60_000
                    status.caches[1].near = 0
                    status.caches[1].own = 100
                    status.caches[1].peer = 200
                    status.caches[1].misses = writes
                    status.caches[1].loads = writes
                    status.caches[1].bytes = status.storeLimit * 9 / 10
                    status.caches[1].evictions = 29_000
                    status.caches[2].evictions = 90
                    status.caches[2].isIrreplaceable = true
                    status.caches[2].keysAreSecret = true
                }
            }
            return status
        }
    }

    private func cluster(_ count: Int) -> ClusterStatus {
        var random = SeededRandom(seed: 7)
        func about(_ value: Double) -> Double {
            value * (0.8 + 0.4 * Double(random.next() % 1000) / 1000)
        }
        let members = (0..<count).map { index -> ClusterStatus.Member in
            let id = PeerID(high: UInt64(index + 1) &* 0x9E37_79B9_7F4A_7C15, low: UInt64(index + 1)).description
            let address = "10.0.\(index / 16).\(10 + index):7600"
            let zone = ["eu-1a", "eu-1b", "eu-1c"][index % 3]
            let users = PeerStatus.Cache.sample(
                "users",
                reads: about(90_000),
                near: 0.71,
                loads: 0.012,
                entries: Int(about(41_000)),
                size: 420
            )
            let products = PeerStatus.Cache.sample(
                "products",
                reads: about(38_000),
                near: 0.42,
                loads: 0.031,
                entries: Int(about(90_000)),
                size: 1100
            )
            let sessions = PeerStatus.Cache.sample(
                "sessions",
                reads: about(12_000),
                near: 0,
                loads: 0,
                entries: Int(about(18_000)),
                size: 260
            )
            let reported = PeerStatus(
                id: id,
                name: "web-\(index + 1)",
                zone: zone,
                address: address,
                seconds: 96_000,
                reasons: [],
                digest: "1f00c4d2a9b37e55",
                digestSeconds: 5400,
                ownedSlots: Slot.count / count,
                unsettled: 0,
                owed: 0,
                dirty: 0,
                silent: 0,
                storeBytes: Int(about(105)) << 20,
                storeLimit: 192 << 20,
                entries: users.entries + products.entries + sessions.entries,
                nearEntries: Int(about(9000)),
                connections: count - 1,
                loadersRunning: Int(about(4)),
                residentBytes: Int(about(310)) << 20,
                window: 60,
                processor: about(0.34),
                loopDelay: about(0.9),
                evictions: UInt64(about(1200)),
                caches: [users, products, sessions],
                cachesLeftOut: 0,
                hotKeys: [("users", "1", 0.061), ("products", "4711", 0.034), ("users", "93012", 0.012), ("sessions", "c81e728d", 0.004)]
                    .map {
                        PeerStatus.HotKey(cache: $0, key: $1, share: $2, readsPerSecond: about(2300 * $2))
                    },
                readTrend: (0..<60).map { UInt64(about(23_000 + 60 * Double($0))) },
                loadTrend: (0..<60).map { _ in UInt64(about(360)) }
            )
            return ClusterStatus.Member(
                id: id,
                name: reported.name,
                address: address,
                zone: zone,
                status: .alive,
                uptime: .seconds(96_000),
                ownedSlots: reported.ownedSlots,
                reported: reported
            )
        }
        return ClusterStatus(cluster: "shop", me: members[0].id, members: members)
    }
}

extension PeerStatus.Cache {
    fileprivate static func sample(_ name: String, reads: Double, near: Double, loads: Double, entries: Int, size: Int) -> Self {
        var durations = [UInt64](repeating: 0, count: DurationBuckets.calls.labels.count)
        for (index, share) in [0.31, 0.44, 0.17, 0.05, 0.02, 0.006, 0.003, 0.001].enumerated() {
            durations[index] = UInt64(reads * (1 - near) * share)
        }
        var loaders = [UInt64](repeating: 0, count: DurationBuckets.loads.labels.count)
        for (index, share) in [0.55, 0.3, 0.1, 0.04, 0.01].enumerated() {
            loaders[index] = UInt64(reads * loads * share)
        }
        return PeerStatus.Cache(
            name: name,
            isStrict: name == "sessions",
            copies: name == "sessions" ? 3 : 2,
            near: UInt64(reads * near),
            own: UInt64(reads * (1 - near) * 0.33),
            peer: UInt64(reads * (1 - near) * 0.64),
            misses: UInt64(reads * (1 - near) * 0.03),
            loads: UInt64(reads * loads),
            loadErrors: 0,
            refused: 0,
            writes: UInt64(reads * 0.02),
            reads: durations,
            loaders: loaders,
            entries: entries,
            bytes: entries * size,
            hasLoader: true
        )
    }
}

extension ClusterStatus.Member {
    mutating func updateStatus(_ change: (inout PeerStatus) -> Void) {
        guard var status = reported else { return }
        change(&status)
        reported = status
    }

    mutating func markDead(cause: DeathCause, seconds: Int) {
        status = .dead
        self.cause = cause
        timeSinceDeparture = .seconds(seconds)
        reported = nil
        ownedSlots = 0
    }
}
