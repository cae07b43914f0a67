// The arithmetic behind the time types. A result that does not fit becomes the nearest value that does.

extension Int64 {
    @inlinable func saturatingSum(_ other: Int64) -> Int64 {
        let (sum, overflow) = addingReportingOverflow(other)
        guard overflow else { return sum }
        return other < 0 ? .min : .max
    }

    @inlinable func saturatingDifference(_ other: Int64) -> Int64 {
        let (difference, overflow) = subtractingReportingOverflow(other)
        guard overflow else { return difference }
        return other < 0 ? .max : .min
    }

    @inlinable func saturatingProduct(_ other: Int64) -> Int64 {
        let (product, overflow) = multipliedReportingOverflow(by: other)
        guard overflow else { return product }
        let haveSameSign = (self < 0) == (other < 0)
        return haveSameSign ? .max : .min
    }
}

extension UInt64 {
    @inlinable func saturatingSum(_ other: UInt64) -> UInt64 {
        let (sum, overflow) = addingReportingOverflow(other)
        return overflow ? .max : sum
    }

    @inlinable func saturatingDifference(_ other: UInt64) -> UInt64 {
        self > other ? self - other : 0
    }

    /// Adds a number that may be negative.
    @inlinable func saturatingSum(signed other: Int64) -> UInt64 {
        other < 0 ? saturatingDifference(other.magnitude) : saturatingSum(other.magnitude)
    }
}
