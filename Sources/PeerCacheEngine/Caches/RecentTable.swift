/// A bounded table of facts about recently used keys, indexed by a hash.
///
/// It has two generations. When the current one is full, it replaces the previous one, whose entries are forgotten.
struct RecentTable<Value: Sendable>: Sendable {
    private let generationCountMax: Int
    private var current: [UInt64: Value] = [:]
    private var previous: [UInt64: Value] = [:]

    /// - Parameter generationCountMax: Three quarters of a power of two wastes no memory, because a dictionary grows at that load.
    init(generationCountMax: Int) {
        self.generationCountMax = generationCountMax
    }

    subscript(hash: UInt64) -> Value? {
        current[hash] ?? previous[hash]
    }

    mutating func insert(_ value: Value, for hash: UInt64) {
        if current.count >= generationCountMax {
            previous = current
            current = [:]
        }
        current[hash] = value
    }
}
