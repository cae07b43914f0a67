#if Hummingbird
/// A comparable HTTP date such as `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110, section 5.6.7), used for `If-Modified-Since`.
struct HTTPDate: Sendable, Comparable {
    /// The length of every date in this format.
    private static let length = 29
    private static let months: [Substring] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]
    /// The number that stands for January. Counting from here gives every month two digits.
    private static let firstMonthNumber = 10

    /// The year, month, day and time as fixed-width numbers, so that string order is chronological order.
    private let digits: String

    /// Returns nil if the text is not a date or uses one of the two obsolete formats.
    init?(_ text: String) {
        let parts = text.split(separator: " ")
        guard text.utf8.count == Self.length, parts.count == 6 else { return nil }
        let day = parts[1]
        let monthName = parts[2]
        let year = parts[3]
        let time = parts[4]
        let zone = parts[5]
        guard zone == "GMT", let monthIndex = Self.months.firstIndex(of: monthName) else { return nil }

        digits = "\(year) \(Self.firstMonthNumber + monthIndex) \(day) \(time)"
        // This range includes the space, the digits and the colon, but no letters.
        let allowedBytes = UInt8(ascii: " ")...UInt8(ascii: ":")
        guard digits.utf8.allSatisfy(allowedBytes.contains) else { return nil }
    }

    static func < (one: Self, other: Self) -> Bool {
        one.digits < other.digits
    }
}
#endif
