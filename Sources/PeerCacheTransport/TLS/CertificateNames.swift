/// The DNS names that are accepted in peer certificates, such as `shop.internal` or `*.shop.internal`. A `*` matches one label.
package struct CertificateNames: Sendable {
    package static let countMax = 1024
    /// The maximum length of a DNS name.
    private static let nameBytesMax = 253
    /// The bit that distinguishes a lower-case ASCII letter from its capital.
    private static let lowerCaseBit: UInt8 = 0x20

    private let names: Set<String>

    /// - Parameter texts: 1...1,024 names. Case and a trailing dot are ignored.
    /// - Throws: ``SecurityConfigurationError`` if the number of names or one of the names is invalid.
    package init(_ texts: [String]) throws(SecurityConfigurationError) {
        guard (1...Self.countMax).contains(texts.count) else {
            let advice = "list 1...\(Self.countMax) names to accept in peer certificates"
            throw SecurityConfigurationError(
                tlsProblem: ".mutualTLS has \(texts.count) names; \(advice)",
                commandLineText: "the list has \(texts.count) names; \(advice)"
            )
        }
        var names: Set<String> = []
        for text in texts {
            guard let name = Self.normalized(text.utf8), Self.isPattern(name) else {
                throw SecurityConfigurationError(
                    tlsProblem: "\"\(text)\" is not a certificate name; use a DNS name such as \"cache.internal\" or \"*.cache.internal\""
                )
            }
            names.insert(name)
        }
        self.names = names
    }

    /// Whether a name from a certificate matches one of the accepted names. O(length).
    package func contains(_ name: some Collection<UInt8>) -> Bool {
        guard let name = Self.normalized(name) else { return false }
        if names.contains(name) {
            return true
        }
        guard let dot = name.firstIndex(of: "."), dot != name.startIndex else { return false }
        let wildcardName = "*" + name[dot...]
        return names.contains(String(wildcardName))
    }

    /// Returns the name in lower case and without a trailing dot, or `nil` if its length or characters are invalid for a DNS name.
    private static func normalized(_ name: some Collection<UInt8>) -> String? {
        guard (1...nameBytesMax).contains(name.count) else { return nil }
        var bytes = [UInt8](name)
        if bytes.count > 1, bytes.last == UInt8(ascii: ".") {
            bytes.removeLast()
        }
        for index in bytes.indices {
            switch bytes[index] {
            case UInt8(ascii: "A")...UInt8(ascii: "Z"):
                bytes[index] |= lowerCaseBit
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "0")...UInt8(ascii: "9"):
                break
            case UInt8(ascii: "."), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "*"):
                break
            default:
                return nil
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Whether the name is a valid pattern. A wildcard must be the entire first label, and at least one label must follow it.
    private static func isPattern(_ name: String) -> Bool {
        var labels = name.split(separator: ".", omittingEmptySubsequences: false)
        if labels.first == "*" {
            labels.removeFirst()
        }
        guard !labels.isEmpty else { return false }
        return labels.allSatisfy { !$0.isEmpty && !$0.contains("*") }
    }
}
