/// Builds one cache's keys in the tier. An entry's key is `peercache:1:CLUSTER:CACHE:KEY`, and the watermark's key omits `:KEY`.
package struct TierKeyFormat: Sendable {
    package let watermarkKey: [UInt8]

    package init(cluster: String, cache: String) {
        watermarkKey = Array("peercache:1:".utf8) + Self.escaped(cluster) + [Self.colon] + Self.escaped(cache)
    }

    package func entry(_ key: [UInt8]) -> [UInt8] {
        var name: [UInt8] = []
        name.reserveCapacity(watermarkKey.count + 1 + key.count)
        name += watermarkKey
        name.append(Self.colon)
        name += key
        return name
    }

    private static let colon = UInt8(ascii: ":")

    /// Percent-escapes `:` and `%`, so that a colon in a name is not mistaken for a separator.
    private static func escaped(_ name: String) -> [UInt8] {
        name.utf8.flatMap { byte -> [UInt8] in
            switch byte {
            case colon:
                Array("%3A".utf8)
            case UInt8(ascii: "%"):
                Array("%25".utf8)
            default:
                [byte]
            }
        }
    }
}
