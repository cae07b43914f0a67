internal import NIOCore
internal import NIOHTTP1

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Who may see the admin pages.
struct AdminGate: Sendable {
    /// Nil: whoever reaches the port, which is then one of loopback.
    let token: String?

    /// Nil: the request may pass.
    func refusal(of request: AdminRequest) -> AdminResponse? {
        guard let token else {
            // A page of the web can give its own name the address 127.0.0.1 and have the browser ask there; the browser then names it as the host.
            if let host = request.headers.first(name: "Host"), Self.isOfThisMachine(host) { return nil }
            return .text(
                .misdirectedRequest, "Use http://127.0.0.1 or http://localhost: without an admin token no other name is answered.")
        }
        // No such check here: a browser sends the token to no other name than the one that it was entered for.
        if Self.tokens(in: request.headers).contains(where: { Self.isEqual($0, token) }) { return nil }
        return .text(
            .unauthorized, "Send the admin token as a Bearer token, or as the password with any user name.",
            headers: [("WWW-Authenticate", "Basic realm=\"PeerCache\", charset=\"UTF-8\"")])
    }

    /// An IP address or `localhost`, with or without a port.
    private static func isOfThisMachine(_ host: String) -> Bool {
        if host.hasPrefix("[") {
            guard let end = host.firstIndex(of: "]") else { return false }
            return isAddress(String(host[host.index(after: host.startIndex)..<end])) && isPort(host[host.index(after: end)...])
        }
        let name = host.prefix { $0 != ":" }
        return (name.lowercased() == "localhost" || isAddress(String(name))) && isPort(host[name.endIndex...])
    }

    private static func isAddress(_ text: String) -> Bool { (try? SocketAddress(ipAddress: text, port: 0)) != nil }

    private static func isPort(_ text: Substring) -> Bool { text.isEmpty || (text.first == ":" && UInt16(text.dropFirst()) != nil) }

    private static func tokens(in headers: HTTPHeaders) -> [String] {
        headers["Authorization"].compactMap { field in
            let parts = field.split(separator: " ", maxSplits: 1)
            guard parts.count == 2 else { return nil }
            switch parts[0].lowercased() {
            case "bearer": return String(parts[1])
            case "basic":
                guard let data = Data(base64Encoded: String(parts[1])), let text = String(validating: data, as: UTF8.self),
                    let colon = text.firstIndex(of: ":")
                else { return nil }
                return String(text[text.index(after: colon)...])
            default: return nil
            }
        }
    }

    /// In a time that does not tell how much of it is right.
    private static func isEqual(_ one: String, _ other: String) -> Bool {
        let one = Array(one.utf8), other = Array(other.utf8)
        var difference = one.count ^ other.count
        for index in other.indices { difference |= Int(other[index] ^ (one.isEmpty ? 0 : one[index % one.count])) }
        return difference == 0
    }
}
