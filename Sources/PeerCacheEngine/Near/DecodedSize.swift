/// Estimates how much memory a cache's decoded values take, so that the near cache can stay within its budget.
///
/// The near cache knows only a value's encoded size, without compression. The decoded value is often about twice as large, and the budget
/// allows for that. But an array of small numbers can grow much more. This class therefore measures at most one value per tick by
/// reflection, and applies the average ratio to the others.
package final class DecodedSize: Sendable {
    /// The ratio of decoded to encoded size that is not charged.
    private static let allowedRatio = 2.0
    /// Limits the factor, so that a charge always fits in an `Int`.
    private static let factorMax = 1e6
    /// The weight that the earlier samples keep when a new one is added.
    private static let decay = 0.9
    /// The most nested values that one sample examines.
    private static let examinedValuesMax = 256
    /// The number of elements from which a collection's size is extrapolated.
    private static let examinedElementsMax = 4
    /// Strings of up to this many bytes are stored inline.
    private static let inlineStringBytesMax = 15

    /// After a sample that the factor already covers, this many encoded bytes pass without one, because reflection is slow.
    private static let trustedBytes = 64 << 10
    /// A sample counts as covered if it exceeds the estimate by no more than this factor.
    private static let tolerance = 1.1

    private let isSampleDue = Atomic(true)
    private let bytesUntilSample = Atomic(0)
    /// The decaying sums of the sampled values' sizes.
    private let sums = Lock((encoded: 0.0, decoded: 0.0))
    /// The bit pattern of the factor by which encoded sizes are multiplied.
    private let factor = Atomic(1.0.bitPattern)

    /// Returns the number of bytes to charge for a value.
    package func charge<Value>(for value: Value, encodedBytes: Int) -> Int {
        observe(value, encodedBytes: encodedBytes)
        return charge(encodedBytes: encodedBytes)
    }

    /// Takes a value into account for later charges.
    package func observe<Value>(_ value: Value, encodedBytes: Int) {
        if beginSample(encodedBytes: encodedBytes) {
            sample(value, encodedBytes: encodedBytes)
        }
    }

    /// Returns the number of bytes to charge for a value that has not been decoded yet.
    package func charge(encodedBytes: Int) -> Int {
        let currentFactor = Double(bitPattern: factor.load(ordering: .relaxed))
        return Int(Double(encodedBytes) * currentFactor)
    }

    /// Returns whether the caller must measure its value.
    private func beginSample(encodedBytes: Int) -> Bool {
        // Load first, so that most calls of a burst do not write to shared memory.
        guard isSampleDue.load(ordering: .relaxed) else { return false }
        let remainingBytes = bytesUntilSample.subtract(encodedBytes + NearStore.overheadBytes, ordering: .relaxed).newValue
        guard remainingBytes <= 0 else { return false }
        return isSampleDue.exchange(false, ordering: .relaxed)
    }

    /// Measures a value, and updates the factor.
    private func sample<Value>(_ value: Value, encodedBytes: Int) {
        var budget = Self.examinedValuesMax
        let decodedBytes = Double(MemoryLayout<Value>.stride) + Self.heapBytes(of: value, budget: &budget)
        sums.withLock { sums in
            sums.encoded = Self.decay * sums.encoded + Double(max(1, encodedBytes))
            sums.decoded = Self.decay * sums.decoded + decodedBytes
            let ratio = sums.decoded / sums.encoded
            let newFactor = min(max(1, ratio / Self.allowedRatio), Self.factorMax)
            factor.store(newFactor.bitPattern, ordering: .relaxed)

            let coveredBytes = Double(encodedBytes) * newFactor * Self.allowedRatio
            let isCovered = decodedBytes <= coveredBytes * Self.tolerance
            bytesUntilSample.store(isCovered ? Self.trustedBytes : 0, ordering: .relaxed)
        }
    }

    /// Allows the next sample. Called every 100 ms.
    func tick() {
        isSampleDue.store(true, ordering: .relaxed)
    }

    /// The size of a heap object's header, including the allocator's overhead.
    private static let headerBytes = 40.0

    /// Estimates the heap memory that a value refers to. Class instances are not examined, because their fields may need a lock.
    /// - Parameter budget: The number of values that may still be examined.
    static func heapBytes(of value: Any, budget: inout Int) -> Double {
        guard budget > 0 else { return 0 }
        budget -= 1
        if let string = value as? String {
            return string.utf8.count > inlineStringBytesMax ? headerBytes + Double(string.utf8.count) : 0
        }
        if let buffer = value as? ByteBuffer {
            return 2 * headerBytes + Double(buffer.storageCapacity)
        }
        if type(of: value) is AnyClass {
            return headerBytes
        }
        if let collection = value as? any RangeReplaceableCollection {
            return heapBytes(ofElements: collection, budget: &budget)
        }
        let mirror = Mirror(reflecting: value)
        if mirror.displayStyle == .dictionary || mirror.displayStyle == .set, let collection = value as? any Collection {
            // A hash table is about half full.
            return heapBytes(ofElements: collection, occupancy: 0.5, budget: &budget)
        }
        return mirror.children.prefix(budget).reduce(0) { $0 + heapBytes(of: $1.value, budget: &budget) }
    }

    /// Extrapolates from the first few elements.
    private static func heapBytes<Elements: Collection>(ofElements elements: Elements, occupancy: Double = 1, budget: inout Int) -> Double {
        let sample = elements.prefix(examinedElementsMax).map { heapBytes(of: $0, budget: &budget) }
        if sample.isEmpty {
            return 0
        }
        let inlineBytes = Double(MemoryLayout<Elements.Element>.stride) / occupancy
        let averageHeapBytes = sample.reduce(0, +) / Double(sample.count)
        let bytesPerElement = inlineBytes + averageHeapBytes
        return headerBytes + Double(elements.count) * bytesPerElement
    }
}
