#if Node
import Logging
import PeerCache
import PeerCacheRedis

/// Reads the settings that only a node has. It also requires some settings that the library does not, because an application can supply
/// them in code but a node cannot.
extension Settings {
    private static let replicaCounts = 1...7
    private static let databaseCounts = 1...1024
    private static let cacheNameBytes = 1...128

    private static let durationUnits: [Character: Duration] = [
        "s": .seconds(1), "m": .seconds(60), "h": .seconds(3_600), "d": .seconds(86_400),
    ]
    /// Each number in a duration must be below this limit, so that multiplying it by its unit cannot overflow.
    private static let durationNumberLimit = 1 << 32
    /// The longest duration, which is four years.
    private static let durationMax = Duration.seconds(1_460 * 86_400)

    /// The validated configuration of the node's peer. Reading it opens no sockets.
    var peerConfiguration: CachePeerConfiguration {
        get throws(PeerCacheError) {
            let configuration = try CachePeerConfiguration(self)
            if configuration.role == .observer, text("peers") == nil, text("dns") == nil {
                throw Self.configurationError(
                    "a proxy stores no data, so it needs peers. Set \(displayName("peers")) or \(displayName("dns"))"
                )
            }
            let host = configuration.bind.host
            guard configuration.security != nil || Self.isLoopback(host) else {
                throw Self.configurationError(
                    "\(host) is not a loopback address, but no secret is set. Write one to a file (openssl rand -hex 32) and pass it "
                        + "to all peers with \(displayName("secretFile")), use TLS (\(displayName("tlsCertificate"))), or bind to 127.0.0.1"
                )
            }
            if let admin = configuration.admin, admin.token == nil, !Self.isLoopback(admin.host) {
                throw Self.configurationError(
                    "the admin page at \(admin.host) is exposed to other machines, but no token is set. Write one to a file "
                        + "(openssl rand -hex 16) and pass it with \(displayName("adminTokenFile")); or use 127.0.0.1"
                )
            }
            return configuration
        }
    }

    func redisPort(_ peer: CachePeer) throws -> RedisPort {
        guard let address = try endpoint("redis") else {
            throw Self.configurationError(
                "\(displayName("redis")) is missing. Set it to the address for Redis clients, for example 127.0.0.1:6379"
            )
        }
        let password = try secret("redisPassword", byteOrderMark: .tolerated)
        guard password != nil || Self.isLoopback(address.host) else {
            throw Self.configurationError(
                "the Redis port at \(address.host) is exposed to other machines, but no password is set. Write one to a file "
                    + "(openssl rand -hex 16) and pass it with \(displayName("redisPasswordFile")); or use 127.0.0.1"
            )
        }
        var options = CacheOptions.bestEffort(ttl: try duration("ttl"))
        options.keysAreSecret = try flag("hideKeys")
        if let copies = try number("copies", Self.replicaCounts) {
            options.copies = copies
        }
        let databases = try databaseNames.map { RedisPort.Database(cache: $0, options: options) }
        return try RedisPort(peer, host: address.host, port: address.port, password: password, databases: databases)
    }

    /// The cache name of each Redis database. A single number sets the number of databases, like the `databases` directive of Redis.
    var databaseNames: [String] {
        get throws(PeerCacheError) {
            guard let text = text("databases") else {
                return RedisPort.Database.standard.map(\.cache)
            }
            if Int(text) != nil, let count = try number("databases", Self.databaseCounts) {
                return (0..<count).map { "redis-\($0)" }
            }
            let names = identifiers("databases")
            guard names.allSatisfy({ Self.cacheNameBytes.contains($0.utf8.count) }) else {
                throw invalidValueError("databases", "use comma-separated cache names of 1...128 bytes, or the number of databases")
            }
            return names
        }
    }

    var logLevel: Logger.Level {
        get throws(PeerCacheError) {
            guard let text = text("logLevel") else { return .info }
            guard let level = Logger.Level(rawValue: text.lowercased()) else {
                throw invalidValueError("logLevel", "use trace, debug, info, notice, warning, error or critical")
            }
            return level
        }
    }

    /// Parses a duration such as `90s`, `10m`, `1h30m` or `7d`.
    private func duration(_ name: String) throws(PeerCacheError) -> Duration? {
        guard let text = text(name) else { return nil }

        var total = Duration.zero
        var rest = Substring(text.filter { !$0.isWhitespace })
        while !rest.isEmpty {
            let digits = rest.prefix { $0.isASCII && $0.isNumber }
            rest = rest.dropFirst(digits.count)
            let unit = rest.first.flatMap { Self.durationUnits[$0] }
            rest = rest.dropFirst()

            guard let count = Int(digits), count < Self.durationNumberLimit, let unit else {
                throw invalidValueError(name, "use a number followed by s, m, h or d, for example 90s, 10m or 1h30m")
            }
            total += unit * count
        }

        guard total > .zero, total <= Self.durationMax else {
            throw invalidValueError(name, "use 1s to 1460d")
        }
        return total
    }

    private static func isLoopback(_ host: String) -> Bool {
        if host == "localhost" || host == "::1" {
            return true
        }
        // A host name can also begin with "127.", so check that the rest is numeric.
        return host.hasPrefix("127.") && host.allSatisfy { $0.isNumber || $0 == "." }
    }
}
#endif
