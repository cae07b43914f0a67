/// The names of one cache's entries in the tier: `peercache:1:CLUSTER:CACHE:` and the key. Without the last colon it is the name of the cache's floor.
package struct TierNames: Sendable {
    package let floor: [UInt8]

    package init(cluster: String, cache: String) {
        floor = Array("peercache:1:".utf8) + Self.escaped(cluster) + [Self.colon] + Self.escaped(cache)
    }

    package func entry(_ key: [UInt8]) -> [UInt8] {
        var name: [UInt8] = []
        name.reserveCapacity(floor.count + 1 + key.count)
        name += floor
        name.append(Self.colon)
        name += key
        return name
    }

    private static let colon = UInt8(ascii: ":")

    /// A colon in a name must not end it.
    private static func escaped(_ name: String) -> [UInt8] {
        name.utf8.flatMap { byte -> [UInt8] in
            switch byte {
            case colon: Array("%3A".utf8)
            case UInt8(ascii: "%"): Array("%25".utf8)
            default: [byte]
            }
        }
    }
}
