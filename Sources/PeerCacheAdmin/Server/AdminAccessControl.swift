internal import NIOCore
internal import NIOHTTP1

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// The access control for the admin pages and metrics. ``AdminRouter`` consults it for every request except the probes.
struct AdminAccessControl: Sendable {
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
            headers: [("WWW-Authenticate", "Basic realm=\"PeerCache\", charset=\"UTF-8\"")]
        )
    }

    /// Returns whether `host` is an IP address or `localhost`, with an optional port.
    private static func isAddressOrLocalhost(_ host: String) -> Bool {
        if host.hasPrefix("[") {
            guard let end = host.firstIndex(of: "]") else { return false }
            return isAddress(String(host[host.index(after: host.startIndex)..<end])) && isPort(host[host.index(after: end)...])
        }
        let name = host.prefix { $0 != ":" }
        return (name.lowercased() == "localhost" || isAddress(String(name))) && isPort(host[name.endIndex...])
    }

    private static func isAddress(_ text: String) -> Bool {
        (try? SocketAddress(ipAddress: text, port: 0)) != nil
    }

    private static func isPort(_ text: Substring) -> Bool {
        text.isEmpty || (text.first == ":" && UInt16(text.dropFirst()) != nil)
    }

    private static func tokens(in headers: HTTPHeaders) -> [String] {
        headers["Authorization"].compactMap { field in
            let parts = field.split(separator: " ", maxSplits: 1)
            guard parts.count == 2 else { return nil }
            switch parts[0].lowercased() {
            case "bearer":
                return String(parts[1])
            case "basic":
                guard let data = Data(base64Encoded: String(parts[1])), let text = String(validating: data, as: UTF8.self),
                    let colon = text.firstIndex(of: ":")
                else { return nil }
                return String(text[text.index(after: colon)...])
            default:
                return nil
            }
        }
    }

    /// Compares in constant time, so that the duration does not reveal how much of the token matched.
    private static func isEqual(_ candidate: String, _ expected: String) -> Bool {
        let candidate = Array(candidate.utf8)
        let expected = Array(expected.utf8)
        var difference = candidate.count ^ expected.count
        for index in expected.indices {
            difference |= Int(expected[index] ^ (candidate.isEmpty ? 0 : candidate[index % candidate.count]))
        }
        return difference == 0
    }
}
