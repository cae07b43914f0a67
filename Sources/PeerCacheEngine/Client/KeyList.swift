/// The distinct, encoded keys of a batch read. Duplicates are found with each key's routing hash. A `Set` would hash each key again.
@usableFromInline
package struct KeyList: Sendable {
    /// The keys in the format of ``WireKeys``. Keys that exceed the size limit are included, but must not be sent.
    package private(set) var bytes: [UInt8] = []
    package private(set) var hashes: [UInt64] = []
    private var endOffsets: [Int] = []
    /// A hash table with linear probing. An element is a key's index plus one, or 0 if empty. The table's size is a power of two, and it is
    /// at most half full. It is allocated for the first key, because a read that the near cache serves has none.
    private var table: [Int] = []
    private let secret: HashSecret

    /// The typical size of an encoded key, which is used only to reserve memory.
    private static let estimatedKeyBytes = 32
    private static let tableSizeMin = 16

    package init(count: Int, _ secret: HashSecret) {
        self.secret = secret
        guard count > 0 else { return }
        bytes.reserveCapacity(count * Self.estimatedKeyBytes)
        hashes.reserveCapacity(count)
        endOffsets.reserveCapacity(count)
        var capacity = Self.tableSizeMin
        while capacity < 2 * count {
            capacity *= 2
        }
        table = Array(repeating: 0, count: capacity)
    }

    @usableFromInline
    package var count: Int { endOffsets.count }

    /// The key's range in `bytes`, without its length prefix.
    package subscript(_ index: Int) -> Range<Int> {
        let start = wireRange(index).lowerBound + WireKeys.lengthBytes
        return start..<endOffsets[index]
    }

    package func key(_ index: Int) -> HashedKey {
        HashedKey(bytes: Array(bytes[self[index]]), hash: hashes[index])
    }

    /// Returns the key's range in `bytes`, including its length prefix.
    func wireRange(_ index: Int) -> Range<Int> {
        let start = index == 0 ? 0 : endOffsets[index - 1]
        return start..<endOffsets[index]
    }

    /// Appends a key unless the list already contains it.
    /// - Returns: The index of the new or existing key.
    @usableFromInline
    @discardableResult
    package mutating func insert(_ key: UnsafeRawBufferPointer) -> Int {
        if table.isEmpty {
            growTable()
        }
        let hash = secret.hash(key)
        let position = probe(hash) { index in hashes[index] == hash && bytes[self[index]].elementsEqual(key) }
        guard table[position] == 0 else {
            return table[position] - 1
        }
        WireKeys.append(key, to: &bytes)
        hashes.append(hash)
        endOffsets.append(bytes.count)
        table[position] = count
        if 2 * count > table.count {
            growTable()
        }
        return count - 1
    }

    private mutating func growTable() {
        table = Array(repeating: 0, count: max(Self.tableSizeMin, 2 * table.count))
        for (index, hash) in hashes.enumerated() {
            let emptyPosition = probe(hash) { _ in false }
            table[emptyPosition] = index + 1
        }
    }

    /// Returns the table position of the key for which `isKey` is true, or the empty position at which probing stopped.
    private func probe(_ hash: UInt64, isKey: (Int) -> Bool) -> Int {
        let mask = table.count - 1
        var position = Int(truncatingIfNeeded: hash) & mask
        while table[position] != 0, !isKey(table[position] - 1) {
            position = (position + 1) & mask
        }
        return position
    }
}
