/// The number of values that were dropped for each cause. Tombstones and cached absences do not count.
package struct RemovalCounts: Hashable, Sendable {
    private var counts = SIMD8<Int>()

    package subscript(cause: RemovalCause) -> Int { counts[Int(cause.rawValue)] }

    mutating func increment(_ cause: RemovalCause) {
        counts[Int(cause.rawValue)] &+= 1
    }

    mutating func add(_ other: RemovalCounts) {
        counts &+= other.counts
    }
}
