/// A fault that a peer has observed, and that slows or fails its calls. It is part of the JSON of ``PeerStatus``.
package struct Condition: Codable, Sendable, Hashable {
    /// This is not an enum, because a status must remain readable if a later version adds a kind.
    package struct Kind: RawRepresentable, Codable, Sendable, Hashable {
        package static let sickPeer = Kind(rawValue: "sickPeer")
        package static let stalledProcess = Kind(rawValue: "stalledProcess")
        package static let lapsedLease = Kind(rawValue: "lapsedLease")
        package static let waitingTakeover = Kind(rawValue: "waitingTakeover")
        package static let loadOutlier = Kind(rawValue: "loadOutlier")
        package static let inDoubt = Kind(rawValue: "inDoubt")
        package static let tierOutage = Kind(rawValue: "tierOutage")
        package static let differingFields = Kind(rawValue: "differingFields")

        package let rawValue: String

        package init(rawValue: String) {
            self.rawValue = rawValue
        }
    }

    /// The maximum number of conditions in a status.
    package static let countMax = 16
    static let addressesMax = 16
    /// This leaves room for the longest host name and a port.
    static let textBytesMax = 300

    package let kind: Kind
    /// The addresses of the peers that cause the condition.
    package let addresses: [String]
    /// A clause that describes the condition, for the log and the admin page.
    package let reason: String

    /// Creates a condition, and truncates its fields to their limits.
    package init(_ kind: Kind, addresses: [String], reason: String) {
        self.kind = Kind(rawValue: Self.truncated(kind.rawValue))
        self.addresses = addresses.prefix(Self.addressesMax).map(Self.truncated)
        self.reason = Self.truncated(reason)
    }

    var bounded: Condition { Condition(kind, addresses: addresses, reason: reason) }

    private static func truncated(_ text: String) -> String {
        String(decoding: text.utf8.prefix(textBytesMax), as: UTF8.self)
    }
}
