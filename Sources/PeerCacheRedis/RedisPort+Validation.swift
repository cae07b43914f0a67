internal import NIOCore
internal import PeerCache
internal import PeerCacheCore

/// Checks the arguments of the initializer, so that an invalid setting is reported before the port opens.
extension RedisPort {
    static func validate(host: String, port: Int, password: String?, databases: [Database], connectionsMax: Int) throws {
        func invalid(_ setting: String, is value: String, advice: String) -> PeerCacheError {
            PeerCacheError(.invalidConfiguration, SettingProblem(property: "RedisPort: \(setting)", value: value, advice: advice))
        }

        guard !host.isEmpty, !host.contains(where: { $0.isWhitespace || $0 == "/" }) else {
            throw invalid("host", is: "\"\(host)\"", advice: "use a name or an IP address, for example \"0.0.0.0\"")
        }
        guard 0...65_535 ~= port else {
            throw invalid("port", is: "\(port)", advice: "use 0 (any free port) or 1...65535")
        }
        guard 1...1_000_000 ~= connectionsMax else {
            throw invalid("connectionsMax", is: "\(connectionsMax)", advice: "use 1...1000000")
        }
        guard 1...1024 ~= databases.count else {
            throw invalid("databases", is: "a list of \(databases.count)", advice: "specify 1...1024 caches")
        }
        guard Set(databases.map(\.cache)).count == databases.count else {
            throw invalid("databases", is: "a list with a duplicate cache", advice: "specify each cache once")
        }

        if let password {
            guard 16...512 ~= password.utf8.count else {
                // Report only the length of the password, because error messages end up in logs.
                throw invalid("password", is: "\(password.utf8.count) bytes long", advice: "use 16...512 bytes")
            }
        } else if !isLoopback(host) {
            throw invalid(
                "password",
                is: "not set, but host \"\(host)\" is not a loopback address",
                advice: "use 16 or more random characters, for example from `openssl rand -hex 16`, or host \"127.0.0.1\""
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
