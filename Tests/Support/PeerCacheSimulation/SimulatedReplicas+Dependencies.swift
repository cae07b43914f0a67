/// Simulates values that are derived from other cached values (`protocol.md, "Dependencies"`).
///
/// The keys are divided into levels of equal size. Only the first level has a data source. A key on a higher level is loaded by reading its
/// input, the key one level below, through the cluster. Its value is the row version that this read returned, and its tag is its input's
/// number. Once a write and its removals are confirmed, no read of any level may return an older version.
extension SimulatedReplicas {
    /// A load that is waiting for the read of its input. It receives the input's row version, and returns the event that ends the load.
    typealias DerivedLoad = (Int?) -> Event

    private var levelSize: Int { scenario.keys / scenario.levels }

    /// Returns the key from which a key's value is derived, or nil if the key has a data source.
    func input(of key: Int) -> Int? {
        (levelSize..<scenario.keys).contains(key) ? key - levelSize : nil
    }

    /// Returns the keys that are derived from a key, lowest level first.
    func dependents(of key: Int) -> [Int] {
        Array(stride(from: key + levelSize, to: scenario.keys, by: levelSize))
    }

    mutating func readInput(_ input: Int, at index: Int, for load: @escaping DerivedLoad) {
        lastOperation += 1
        operations[lastOperation] = Operation(
            key: input,
            caller: index,
            isRead: true,
            minimumVersion: acknowledgedVersions[input],
            derivedLoad: load
        )
        statistics.derivedLoads += 1
        begin(lastOperation)
    }

    /// Starts removing the values that were derived from a key, after the key's owner has acknowledged a write.
    mutating func removeDerivedValues(after write: Operation) {
        let dependents = dependents(of: write.key)
        let tags = dependents.compactMap(input)
        let ordered = scenario.mutant == .removesLevelsOutOfOrder ? tags.reversed() : tags
        let versions = dependents.map { (key: $0, version: write.minimumVersion) }
        beginTagRemoval(of: ordered, by: write.caller, versions: versions)
    }
}
