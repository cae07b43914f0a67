/// The share of the reads that hit, 0...1, with the present memory, and what it would be with half and with double.
package struct HitRatios: Sendable, Hashable {
    package var half: Double
    package var now: Double
    package var double: Double

    /// Nil: there were no reads.
    /// - Parameters:
    ///   - lost: hits that half the memory would not have had.
    ///   - gained: misses that double the memory would have answered.
    package init?(reads: Double, hits: Double, lost: Double, gained: Double) {
        guard reads > 0 else { return nil }
        now = min(max(0, hits / reads), 1)
        half = min(max(0, (hits - lost) / reads), now)
        double = max(now, min((hits + gained) / reads, 1))
    }
}
