internal import NIOCore
internal import PeerCacheCore

extension CachePeerConfiguration {
    /// The settings of the HTTP admin port. It serves a page about the whole cluster at `/`, Prometheus metrics at `/metrics`, and probes
    /// at `/healthz` and `/readyz`. It exposes cache names and hot keys, but never cached values.
    public struct Admin: Sendable, Hashable {
        /// The IP address or host name to listen on. Defaults to 127.0.0.1, which only this machine can reach.
        public var host: String
        /// The port to listen on, 0...65,535. Defaults to 7601. With 0, the system picks a port, which ``CachePeer/adminAddress`` reports.
        public var port: Int
        /// The token that protects `/` and `/metrics`. It must have 16...256 printable ASCII characters, and is required unless `host` is a
        /// loopback address. Probes need no token. Clients send the token unencrypted, either as a Bearer token or as the password for
        /// Basic authentication. Any user name is accepted.
        public var token: String? {
            get { storedToken?.value }
            set { storedToken = newValue.map(RedactedValue.init) }
        }
        private var storedToken: RedactedValue<String>?

        /// Creates the settings of an admin port.
        public init(port: Int = 7601, host: String = "127.0.0.1", token: String? = nil) {
            self.port = port
            self.host = host
            self.token = token
        }
    }
}

extension CachePeerConfiguration.Admin {
    func validate() throws(PeerCacheError) {
        func check(_ isValid: Bool, _ property: String, _ value: String, _ allowed: String) throws(PeerCacheError) {
            if !isValid {
                throw PeerCacheError(.invalidConfiguration, SettingProblem(property: "admin.\(property)", value: value, advice: allowed))
            }
        }
        try check(0...65_535 ~= port, "port", "\(port)", "use 0 (the system chooses) or 1...65535")
        try check(
            !host.isEmpty && !host.contains { $0.isWhitespace || $0 == "/" },
            "host",
            Settings.quoted(host),
            "use a name or an IP address, for example \"0.0.0.0\""
        )
        guard let token else {
            try check(
                isLoopback,
                "token",
                "not set, while admin.host \"\(host)\" is not a loopback address",
                "use 16 or more random characters, for example from `openssl rand -hex 16`"
            )
            return
        }
        // Report only the token's length, because error messages end up in logs.
        try check(16...256 ~= token.utf8.count, "token", "\(token.utf8.count) bytes long", "use 16...256 characters")
        try check(
            token.utf8.allSatisfy { UInt8(ascii: "!")...UInt8(ascii: "~") ~= $0 },
            "token",
            "not printable ASCII",
            "use letters, digits and punctuation without white space, and check for a trailing newline if it was read from a file"
        )
    }

    var isLoopback: Bool {
        if host == "localhost" {
            return true
        }
        guard let address = try? SocketAddress(ipAddress: host, port: 0) else { return false }
        return address.ipAddress == "::1" || address.ipAddress?.hasPrefix("127.") == true
    }
}
