/// Tells whether instances may be missing from this peer's cluster.
extension Cluster {
    private static let namedAddressesMax = 5

    /// The discovered addresses that this peer cannot reach, if it has formed a cluster of its own.
    package var unreachedAddresses: [UnreachedAddress] {
        // Check the placement first, so that the members of a cluster do not take the membership's lock.
        guard routing.placement.members.count <= 1, lifecycle.hasJoined else { return [] }
        return lifecycle.transport?.unreachedAddresses ?? []
    }

    /// Whether this peer may be missing the invalidations of other instances (`membership.md, "Peers in doubt"`).
    package var isInDoubt: Bool { !unreachedAddresses.isEmpty }

    /// The remedy for a group that does not serve. It completes ``outage``.
    package static let outageRemedy =
        "start the missing instances or open the peer port to them, and check that `discovery` lists all instances and no retired address"

    /// A clause that says why this peer's group does not serve (`one-group.md`).
    package var outage: String {
        let outage = health.outage.withLock { $0 }
        let cause = Self.describe(missing: outage.missingAddresses.map(\.description))
        return switch outage.prospect {
        case .waitsForInstances:
            cause
        case .waitsForDiscovery:
            "\(cause), and its lookups in `discovery` fail or are empty"
        case .resumesSoon:
            "\(cause), but it resumes within a minute if nothing changes"
        }
    }

    private static func describe(missing addresses: [String]) -> String {
        guard !addresses.isEmpty else { return "this peer cannot reach a group that serves" }
        var list = addresses.prefix(Self.namedAddressesMax).joined(separator: ", ")
        if addresses.count > Self.namedAddressesMax {
            list += " and \(addresses.count - Self.namedAddressesMax) more"
        }
        return "this peer cannot reach \(list), where another group may be serving"
    }
}
