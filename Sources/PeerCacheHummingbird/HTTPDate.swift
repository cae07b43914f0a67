#if Hummingbird
/// A comparable HTTP date such as `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110, section 5.6.7), used for `If-Modified-Since`.
struct HTTPDate: Sendable, Comparable {
    /// The year, month, day and time as fixed-width numbers, so that string order is chronological order.
    private let digits: String

    /// Returns nil if the text is not a date or uses one of the two obsolete formats.
    init?(_ text: String) {
        let parts = text.split(separator: " ")
        guard text.utf8.count == 29, parts.count == 6, parts[5] == "GMT", let month = Self.months.firstIndex(of: parts[2]) else {
            return nil
        }
        digits = "\(parts[3]) \(month + 10) \(parts[1]) \(parts[4])"
        guard digits.utf8.allSatisfy({ UInt8(ascii: " ")...UInt8(ascii: ":") ~= $0 }) else { return nil }
    }

    private static let months: [Substring] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]

    static func < (one: Self, other: Self) -> Bool {
        one.digits < other.digits
    }
}
#endif
