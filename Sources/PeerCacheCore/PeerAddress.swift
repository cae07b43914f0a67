/// The network address of a peer. It consists of a host name or IP address and a TCP port. An IPv6 address is stored without brackets.
package struct PeerAddress: Hashable, Comparable, Sendable, CustomStringConvertible {
    package var host: String
    package var port: UInt16

    package init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    /// Parses `host:port`. An IPv6 address must be in brackets.
    package init?(_ text: String) {
        guard let colon = text.lastIndex(of: ":") else { return nil }
        let portText = text[text.index(after: colon)...]
        guard let port = UInt16(portText), port > 0 else { return nil }

        var host = text[..<colon]
        if host.hasPrefix("[") {
            guard host.hasSuffix("]") else { return nil }
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            return nil  // An IPv6 address without brackets is ambiguous.
        }
        guard !host.isEmpty, host.utf8.count <= MemberLimits.hostBytesMax, Self.isHost(host) else { return nil }
        self.init(host: String(host), port: port)
    }

    /// Returns whether `text` could be a host. A host has no brackets or whitespace. If it has colons, it has at least two, as in IPv6.
    package static func isHost(_ text: some StringProtocol) -> Bool {
        let hasForbiddenCharacter = text.contains { $0.isWhitespace || $0 == "[" || $0 == "]" }
        let colonCount = text.count { $0 == ":" }
        return !hasForbiddenCharacter && colonCount != 1
    }

    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    package static func < (left: PeerAddress, right: PeerAddress) -> Bool {
        if left.host != right.host {
            return left.host < right.host
        }
        return left.port < right.port
    }
}
