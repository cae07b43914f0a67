/// Estimates how the store's total number of hits would differ with half or double the memory. It covers the store's whole lifetime.
package struct MissRatioEstimate: Hashable, Sendable {
    /// The number of hits that would have been misses with half the memory.
    package var lostByHalf = 0.0
    /// The number of misses that would have been hits with double the memory.
    package var gainedByDouble = 0.0

    package init() {}
}
