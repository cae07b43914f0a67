internal import NIOCore
internal import NIOHTTP1
internal import PeerCacheTransport

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// The access control for the admin pages and metrics. ``AdminRouter`` consults it for every request except the probes.
struct AdminAccessControl: Sendable, Redacted {
    /// The required token. If it is nil, the port is bound to a loopback address and any client that can reach it is allowed.
    let token: String?

    /// Returns the response that rejects the request, or nil if the request is allowed.
    func rejection(of request: AdminRequest) -> AdminResponse? {
        guard let token else {
            // Prevent DNS rebinding, in which a website points its domain at 127.0.0.1. Such requests carry that domain in `Host`.
            if let host = request.headers.first(name: "Host"), Self.isAddressOrLocalhost(host) {
                return nil
            }
            return .text(
                .misdirectedRequest,
                "Other host names require an admin token. Use http://127.0.0.1 or http://localhost."
            )
        }
        // The `Host` header needs no check here, because a browser sends the token only to the host where the user entered the token.
        if Self.tokens(in: request.headers).contains(where: { Self.isEqual($0, token) }) {
            return nil
        }
        return .text(
            .unauthorized,
            "Send the admin token as a Bearer token, or as the password with any user name.",
            headers: ["WWW-Authenticate": "Basic realm=\"PeerCache\", charset=\"UTF-8\""]
        )
    }

    /// Returns whether `host` is an IP address or `localhost`, with an optional port.
    private static func isAddressOrLocalhost(_ host: String) -> Bool {
        if host.hasPrefix("[") {
            guard let end = host.firstIndex(of: "]") else { return false }
            let address = host[..<end].dropFirst()
            let rest = host[end...].dropFirst()
            return isAddress(String(address)) && isOptionalPort(rest)
        }
        let name = host.prefix { $0 != ":" }
        let rest = host[name.endIndex...]
        guard isOptionalPort(rest) else { return false }
        return name.lowercased() == "localhost" || isAddress(String(name))
    }

    private static func isAddress(_ text: String) -> Bool {
        (try? SocketAddress(ipAddress: text, port: 0)) != nil
    }

    /// Returns whether `text` is empty, or a colon followed by a port.
    private static func isOptionalPort(_ text: Substring) -> Bool {
        if text.isEmpty {
            return true
        }
        return text.first == ":" && UInt16(text.dropFirst()) != nil
    }

    private static func tokens(in headers: HTTPHeaders) -> [String] {
        headers["Authorization"].compactMap { field in
            let parts = field.split(separator: " ", maxSplits: 1)
            guard parts.count == 2 else { return nil }
            let scheme = parts[0].lowercased()
            let credentials = String(parts[1])
            switch scheme {
            case "bearer":
                return credentials
            case "basic":
                return password(inBasicCredentials: credentials)
            default:
                return nil
            }
        }
    }

    /// Returns the password from a Base64-encoded `user:password` (RFC 7617).
    private static func password(inBasicCredentials credentials: String) -> String? {
        guard let data = Data(base64Encoded: credentials) else { return nil }
        guard let text = String(validating: data, as: UTF8.self), let colon = text.firstIndex(of: ":") else { return nil }
        return String(text[text.index(after: colon)...])
    }

    /// Compares in constant time, so that the duration does not reveal how much of the token matched.
    private static func isEqual(_ candidate: String, _ expected: String) -> Bool {
        let candidate = Array(candidate.utf8)
        let expected = Array(expected.utf8)
        var difference = candidate.count ^ expected.count
        for index in expected.indices {
            // Repeat a short candidate, so that the loop always covers the whole expected token.
            let candidateByte = candidate.isEmpty ? 0 : candidate[index % candidate.count]
            difference |= Int(expected[index] ^ candidateByte)
        }
        return difference == 0
    }
}
