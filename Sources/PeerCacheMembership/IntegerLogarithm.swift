/// Logarithms for scaling gossip timeouts and send counts. They avoid floating point, so that results are identical on every machine.
package enum IntegerLogarithm {
    /// Returns log2 of `number` in units of 2^-16, rounded down, or 0 if `number` is not positive. The number is scaled into 1..<2 and then
    /// squared repeatedly. Each squaring yields one fractional bit. If the square is at least 2, the bit is 1 and the square is halved.
    package static func base2(_ number: Int) -> Int {
        guard number > 1 else { return 0 }
        let whole = Int.bitWidth - 1 - number.leadingZeroBitCount
        // The mantissa is a fixed-point number with 31 fractional bits.
        var mantissa = whole <= 31 ? UInt64(number) << UInt64(31 - whole) : UInt64(number) >> UInt64(whole - 31)
        var result = whole << 16
        for bit in stride(from: 15, through: 0, by: -1) {
            mantissa = (mantissa * mantissa) >> 31
            if mantissa >= 1 << 32 {
                mantissa >>= 1
                result |= 1 << bit
            }
        }
        return result
    }

    /// Returns log10 of `number` in units of 2^-16.
    package static func base10(_ number: Int) -> Int {
        base2(number) * 19_728 / 65_536
    }  // log10(2) = 19,728 / 65,536

    package static func base10RoundedUp(_ number: Int) -> Int {
        var power = 1
        var result = 0
        while power < number, result < 18 {
            power *= 10
            result += 1
        }
        return result
    }
}
