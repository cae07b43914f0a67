internal import NIOCore
internal import PeerCache
internal import PeerCacheCore

/// Checks the arguments of the initializer, so that an invalid setting is reported before the port opens.
extension RedisPort {
    private static let portMax = Int(UInt16.max)
    private static let allowedConnectionLimits = 1...1_000_000
    private static let allowedDatabaseCounts = 1...1024
    private static let allowedPasswordBytes = 16...512

    static func validate(host: String, port: Int, password: String?, databases: [Database], connectionsMax: Int) throws {
        func invalid(_ setting: String, is value: String, advice: String) -> PeerCacheError {
            PeerCacheError(.invalidConfiguration, SettingProblem(property: "RedisPort: \(setting)", value: value, advice: advice))
        }

        guard !host.isEmpty, !host.contains(where: { $0.isWhitespace || $0 == "/" }) else {
            throw invalid("host", is: "\"\(host)\"", advice: "use a name or an IP address, for example \"0.0.0.0\"")
        }
        guard (0...portMax).contains(port) else {
            throw invalid("port", is: "\(port)", advice: "use 0 (any free port) or 1...\(portMax)")
        }
        guard allowedConnectionLimits.contains(connectionsMax) else {
            throw invalid("connectionsMax", is: "\(connectionsMax)", advice: "use \(allowedConnectionLimits)")
        }
        guard allowedDatabaseCounts.contains(databases.count) else {
            throw invalid("databases", is: "a list of \(databases.count)", advice: "specify \(allowedDatabaseCounts) caches")
        }
        guard Set(databases.map(\.cache)).count == databases.count else {
            throw invalid("databases", is: "a list with a duplicate cache", advice: "specify each cache once")
        }

        if let password {
            guard allowedPasswordBytes.contains(password.utf8.count) else {
                // Report only the length of the password, because error messages end up in logs.
                throw invalid("password", is: "\(password.utf8.count) bytes long", advice: "use \(allowedPasswordBytes) bytes")
            }
        } else if !isLoopback(host) {
            throw invalid(
                "password",
                is: "not set, but host \"\(host)\" is not a loopback address",
                advice: "use \(allowedPasswordBytes.lowerBound) or more random characters, "
                    + "for example from `openssl rand -hex 16`, or host \"127.0.0.1\""
            )
        }
    }

    private static func isLoopback(_ host: String) -> Bool {
        if host == "localhost" {
            return true
        }
        guard let address = try? SocketAddress(ipAddress: host, port: 0).ipAddress else { return false }
        return address == "::1" || address.hasPrefix("127.")
    }
}
