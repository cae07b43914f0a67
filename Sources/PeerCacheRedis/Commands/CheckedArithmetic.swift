internal import CPeerCacheRedis

/// Checked arithmetic for the increment commands.
enum CheckedArithmetic {
    /// The size of the buffer for a decimal sum, including the null terminator.
    private static let decimalBytesMax = 80
    /// The results of `peercache_add_decimals`. Any other result means that an operand is invalid.
    private static let success: CInt = 0
    private static let unrepresentableSum: CInt = 3

    static func sum(_ number: Int64, _ increment: Int64) throws(CommandError) -> Int64 {
        let (sum, isTooLarge) = number.addingReportingOverflow(increment)
        if isTooLarge {
            throw CommandError("ERR increment or decrement would overflow")
        }
        return sum
    }

    static func sum(_ number: String, _ increment: String) throws(CommandError) -> String {
        guard !number.utf8.contains(0), !increment.utf8.contains(0) else { throw .notDecimal }

        var text = [CChar](repeating: 0, count: decimalBytesMax)
        switch peercache_add_decimals(number, increment, &text, text.count) {
        case success:
            let characters = text.prefix { $0 != 0 }
            return String(decoding: characters.map(UInt8.init(bitPattern:)), as: UTF8.self)
        case unrepresentableSum:
            throw CommandError("ERR increment would produce NaN or Infinity")
        default:
            throw .notDecimal
        }
    }
}
