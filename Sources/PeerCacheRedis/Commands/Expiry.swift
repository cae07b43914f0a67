internal import PeerCacheTransport

/// Converts the expiry arguments of commands to TTLs.
enum Expiry {
    enum Unit: Sendable {
        case seconds
        case milliseconds
    }

    private static let options: [(word: StaticString, unit: Unit, isAbsolute: Bool)] = [
        ("EX", .seconds, false), ("PX", .milliseconds, false), ("EXAT", .seconds, true), ("PXAT", .milliseconds, true),
    ]

    static var now: Int64 { Int64(clamping: ClusterClock.wallMilliseconds) }

    /// Returns the TTL counted from now, which is negative for a time in the past. Returns nil if the time overflows.
    static func ttl(_ number: Int64, _ unit: Unit, isAbsolute: Bool = false) -> Duration? {
        let (milliseconds, isTooLarge) = number.multipliedReportingOverflow(by: unit == .seconds ? 1000 : 1)
        // Like Redis, reject an expiry that overflows when it is expressed in milliseconds since 1970.
        guard !isTooLarge, isAbsolute || milliseconds <= .max - now else { return nil }
        return isAbsolute ? .milliseconds(milliseconds) - .milliseconds(now) : .milliseconds(milliseconds)
    }

    /// Parses the expiry argument of a command that accepts only positive values.
    static func ttl(
        _ arguments: Arguments,
        at index: Int,
        _ unit: Unit,
        isAbsolute: Bool = false,
        _ command: String
    ) throws(CommandError) -> Duration {
        guard let number = arguments.integer(index) else { throw .notInteger }
        guard number > 0, let duration = ttl(number, unit, isAbsolute: isAbsolute) else {
            throw CommandError("ERR invalid expire time in '\(command)' command")
        }
        return duration
    }

    /// Parses `EX`, `PX`, `EXAT` or `PXAT` and its number, and leaves `index` on the number. Returns nil for any other argument.
    static func option(_ arguments: Arguments, _ index: inout Int, _ command: String) throws(CommandError) -> Duration? {
        guard let option = options.first(where: { arguments.has($0.word, at: index) }) else { return nil }
        index += 1
        guard index < arguments.count else { throw .syntax }
        return try ttl(arguments, at: index, option.unit, isAbsolute: option.isAbsolute, command)
    }
}
