/// Different keys, as bytes. Finds equal ones by the hash that is needed anyway: a `Set` of the keys would hash each once more, and slower.
@usableFromInline
package struct KeyList: Sendable {
    /// As a request has them: see ``WireKeys``. Those that are too long for one are not to be sent.
    package private(set) var bytes: [UInt8] = []
    private(set) var hashes: [UInt64] = []
    /// Where each key ends.
    private var ends: [Int] = []
    /// Index + 1 of each key, at a place that its hash names or behind it; 0: free. A power of two, no more than half of it taken.
    private var places: [Int]
    private let secret: HashSecret

    package init(count: Int, _ secret: HashSecret) {
        self.secret = secret
        bytes.reserveCapacity(count * 32)
        hashes.reserveCapacity(count)
        ends.reserveCapacity(count)
        var placeCount = 16
        while placeCount < 2 * count { placeCount *= 2 }
        places = Array(repeating: 0, count: placeCount)
    }

    @usableFromInline
    package var count: Int { ends.count }

    package subscript(_ index: Int) -> Range<Int> { wireRange(index).dropFirst(WireKeys.lengthBytes) }

    package func key(_ index: Int) -> HashedKey { HashedKey(bytes: Array(bytes[self[index]]), hash: hashes[index]) }

    /// With its length.
    func wireRange(_ index: Int) -> Range<Int> { (index == 0 ? 0 : ends[index - 1])..<ends[index] }

    /// Appends a key if there is no equal one.
    /// - Returns: its place, or that of the equal one.
    @usableFromInline
    @discardableResult
    package mutating func insert(_ key: UnsafeRawBufferPointer) -> Int {
        let hash = secret.hash(key)
        let place = place(hash) { index in hashes[index] == hash && bytes[self[index]].elementsEqual(key) }
        guard places[place] == 0 else { return places[place] - 1 }
        WireKeys.append(key, to: &bytes)
        hashes.append(hash)
        ends.append(bytes.count)
        places[place] = count
        guard 2 * count > places.count else { return count - 1 }
        places = Array(repeating: 0, count: 2 * places.count)
        for (index, hash) in hashes.enumerated() { places[self.place(hash) { _ in false }] = index + 1 }
        return count - 1
    }

    /// The place of the key that is said to be the one, or a free one.
    private func place(_ hash: UInt64, isKey: (Int) -> Bool) -> Int {
        var place = Int(truncatingIfNeeded: hash) & (places.count - 1)
        while places[place] != 0, !isKey(places[place] - 1) { place = (place + 1) & (places.count - 1) }
        return place
    }
}

/// What is known of one key of many.
@usableFromInline
package enum ManyAnswer: Sendable {
    /// A value of which no near copy is kept.
    case bytes(ByteBuffer)
    case other(ManyFound)
    case absent
    /// To be asked for alone.
    case open
}

/// A value of which a near copy may be kept.
@usableFromInline
package final class ManyFound: Sendable {
    package let found: Found
    package let key: HashedKey
    /// Of the near store, from before the search.
    package let token: NearStore.Token?

    init(_ found: Found, _ key: HashedKey, _ token: NearStore.Token?) { (self.found, self.key, self.token) = (found, key, token) }
}
