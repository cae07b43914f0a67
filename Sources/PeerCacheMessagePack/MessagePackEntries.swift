/// An index of a map's keys and the offsets of their values.
struct MessagePackEntries {
    /// Maps with at least this many keys use a hash table. With a linear search, a sender could slow down decoding by sending a huge map.
    private static let hashingThreshold = 24

    private(set) var all: [(name: Range<Int>, value: Int)] = []
    private var byName: [String: Int] = [:]  // Never iterated, so its order does not matter.

    mutating func add(_ name: Range<Int>, _ value: Int, _ source: MessagePackSource) {
        all.append((name, value))
        if all.count == Self.hashingThreshold {
            for entry in all {
                index(entry, source)
            }
        }
        if all.count > Self.hashingThreshold {
            index((name, value), source)
        }
    }

    private mutating func index(_ entry: (name: Range<Int>, value: Int), _ source: MessagePackSource) {
        if let name = source.text(entry.name) {
            byName[name] = byName[name] ?? entry.value
        }
    }

    func value(of key: String, _ source: MessagePackSource) -> Int? {
        if all.count >= Self.hashingThreshold {
            return byName[key]
        }
        var key = key
        return key.withUTF8 { key in all.first { $0.name.count == key.count && source.binary($0.name).elementsEqual(key) }?.value }
    }
}
