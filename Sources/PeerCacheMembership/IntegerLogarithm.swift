/// Logarithms for scaling gossip timeouts and send counts. They avoid floating point, so that results are identical on every machine.
package enum IntegerLogarithm {
    /// The fixed-point representation of 1 in the results of ``base2(_:)`` and ``base10(_:)``.
    static let one = 1 << fractionBits

    private static let fractionBits = 16
    /// The mantissa is below 2, so with this many fractional bits its square fits into 64 bits.
    private static let mantissaFractionBits = 31
    /// The fixed-point representation of log10(2).
    private static let log10OfTwo = 19_728
    /// The exponent of the largest power of ten that fits into 64 signed bits.
    private static let decimalExponentMax = 18

    /// Returns log2 of `number` in units of 2^-16, rounded down, or 0 if `number` is not positive. The number is scaled into 1..<2 and then
    /// squared repeatedly. Each squaring yields one fractional bit. If the square is at least 2, the bit is 1 and the square is halved.
    package static func base2(_ number: Int) -> Int {
        guard number > 1 else { return 0 }
        let wholePart = Int.bitWidth - 1 - number.leadingZeroBitCount
        let mantissaOfTwo: UInt64 = 2 << mantissaFractionBits
        // A negative distance shifts to the right.
        var mantissa = UInt64(number) << (mantissaFractionBits - wholePart)

        var result = wholePart << fractionBits
        for bit in (0..<fractionBits).reversed() {
            mantissa = (mantissa * mantissa) >> mantissaFractionBits
            if mantissa >= mantissaOfTwo {
                mantissa /= 2
                result |= 1 << bit
            }
        }
        return result
    }

    /// Returns log10 of `number` in units of 2^-16.
    package static func base10(_ number: Int) -> Int {
        base2(number) * log10OfTwo / one
    }

    /// Returns log10 of `number`, rounded up to a whole number.
    package static func base10RoundedUp(_ number: Int) -> Int {
        var power = 1
        var result = 0
        while power < number, result < decimalExponentMax {
            power *= 10
            result += 1
        }
        return result
    }
}
