internal import PeerCacheTransport

/// The address and credentials of a Redis-compatible server, parsed from the URL in the tier's configuration.
package struct RedisAddress: Sendable, Hashable, Redacted {
    private static let databases = 0...65_535
    private static let ports = 1...65_535

    package var host = ""
    package var port = 6379
    package var user: String?
    package var password: String?
    package var database = 0
    package var usesTLS = false

    /// - Throws: ``InvalidRedisURL`` if the URL is malformed or unsupported.
    package init(_ url: String) throws(InvalidRedisURL) {
        guard let separator = url.firstRange(of: "://") else {
            throw Self.invalidURL("has no scheme")
        }
        try parseScheme(url[..<separator.lowerBound].lowercased())

        var rest = url[separator.upperBound...]
        guard !rest.contains("?"), !rest.contains("#") else {
            throw Self.invalidURL("has options after ? or #, which are not supported (in a password, escape them as %3F and %23)")
        }

        // Split at the last "@", because an unescaped password may itself contain "@".
        if let atSign = rest.lastIndex(of: "@") {
            try parseCredentials(rest[..<atSign])
            rest = rest[rest.index(after: atSign)...]
        }
        if let slash = rest.firstIndex(of: "/") {
            try parseDatabase(rest[rest.index(after: slash)...])
            rest = rest[..<slash]
        }
        try parseHostAndPort(rest)
    }

    private mutating func parseScheme(_ scheme: String) throws(InvalidRedisURL) {
        switch scheme {
        case "redis", "valkey":
            usesTLS = false
        case "rediss", "valkeys":
            usesTLS = true
        case _ where scheme.contains("sentinel"):
            throw Self.invalidURL("names Sentinels: \(Self.singleServerAdvice)")
        case _ where scheme.contains("cluster"):
            throw Self.invalidURL("names a cluster: \(Self.singleServerAdvice)")
        case "unix", "redis+unix", "redis+socket":
            throw Self.invalidURL("names a Unix domain socket: use a TCP port")
        // Errors never quote a malformed URL, because any part of it may be the password.
        default:
            throw Self.invalidURL("has an unknown scheme")
        }
    }

    private mutating func parseCredentials(_ text: Substring) throws(InvalidRedisURL) {
        if let colon = text.firstIndex(of: ":") {
            let encodedUser = text[..<colon]
            if !encodedUser.isEmpty {
                user = try Self.percentDecoded(encodedUser)
            }
            password = try Self.percentDecoded(text[text.index(after: colon)...])
        } else {
            // Like redis-cli, treat credentials without a colon as a password.
            password = try Self.percentDecoded(text)
        }

        // URL templates produce "redis://:@host" if there is no password, so treat that as no login. If the URL names a user, log in even
        // if the password is empty.
        if user == nil, password == "" {
            password = nil
        }
    }

    private mutating func parseDatabase(_ text: Substring) throws(InvalidRedisURL) {
        guard !text.isEmpty else { return }
        guard let number = Int(text), Self.databases.contains(number) else {
            throw Self.invalidURL("has a database that is not a number in 0...65535")
        }
        database = number
    }

    private mutating func parseHostAndPort(_ text: Substring) throws(InvalidRedisURL) {
        guard !text.contains(",") else {
            throw Self.invalidURL("names several servers: \(Self.singleServerAdvice)")
        }

        let afterHost: Substring
        if text.hasPrefix("[") {
            guard let bracket = text.firstIndex(of: "]") else {
                throw Self.invalidURL("has an IPv6 address without its closing bracket")
            }
            host = String(text[..<bracket].dropFirst())
            afterHost = text[bracket...].dropFirst()
        } else {
            let hostEnd = text.firstIndex(of: ":") ?? text.endIndex
            host = String(text[..<hostEnd])
            afterHost = text[hostEnd...]
        }

        if !afterHost.isEmpty {
            guard afterHost.hasPrefix(":"), let number = Int(afterHost.dropFirst()), Self.ports.contains(number) else {
                throw Self.invalidURL("has text after the host that is not a port in 1...65535")
            }
            port = number
        }
        guard !host.isEmpty, !host.contains(where: \.isWhitespace) else {
            throw Self.invalidURL("has no host")
        }
    }

    package static let singleServerAdvice =
        "the tier needs the address of one server, or a host name or proxy that always points to the primary"

    package static let clientCertificateAdvice = "the server must not require a client certificate (tls-auth-clients no)"

    private static func invalidURL(_ reason: String) -> InvalidRedisURL {
        InvalidRedisURL(description: "the URL \(reason); the format is redis://user:password@host:6379/0")
    }

    private static func percentDecoded(_ text: Substring) throws(InvalidRedisURL) -> String {
        var bytes: [UInt8] = []
        var rest = text.utf8[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte)
                continue
            }
            let digits = String(Substring(rest.prefix(2)))
            guard digits.count == 2, digits.allSatisfy(\.isHexDigit), let code = UInt8(digits, radix: 16) else {
                throw invalidURL(
                    "has a percent sign in its user or password that is not followed by two hexadecimal digits; escape it as %25"
                )
            }
            bytes.append(code)
            rest = rest.dropFirst(2)
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}

/// The reason why a URL was rejected. It never includes the password.
package struct InvalidRedisURL: Error, CustomStringConvertible {
    package let description: String
}
