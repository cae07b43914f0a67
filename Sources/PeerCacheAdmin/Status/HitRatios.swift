/// The current hit ratio, 0...1, and the estimated ratios with half or double the memory. They help operators to size the store.
package struct HitRatios: Sendable, Hashable {
    package var half: Double
    package var now: Double
    package var double: Double

    /// Computes the ratios, or returns nil if there were no reads.
    /// - Parameter lost: The hits that would have been misses with half the memory.
    /// - Parameter gained: The misses that would have been hits with double the memory.
    package init?(reads: Double, hits: Double, lost: Double, gained: Double) {
        guard reads > 0 else { return nil }
        let measured = hits / reads
        let withHalf = (hits - lost) / reads
        let withDouble = (hits + gained) / reads

        // The estimates come from samples, so keep them ordered and within 0...1.
        now = min(max(0, measured), 1)
        half = min(max(0, withHalf), now)
        double = max(now, min(withDouble, 1))
    }
}
