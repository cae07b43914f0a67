internal import PeerCacheTransport

/// Times to live as commands name them.
enum Expiry {
    enum Unit: Sendable { case seconds, milliseconds }

    private static let options: [(word: StaticString, unit: Unit, isAbsolute: Bool)] = [
        ("EX", .seconds, false), ("PX", .milliseconds, false), ("EXAT", .seconds, true), ("PXAT", .milliseconds, true),
    ]

    static var now: Int64 { Int64(clamping: ClusterClock.wallMilliseconds) }

    /// From now on; negative: it is over. Nil: no such time can be counted.
    static func life(_ number: Int64, _ unit: Unit, isAbsolute: Bool = false) -> Duration? {
        let (milliseconds, isTooLarge) = number.multipliedReportingOverflow(by: unit == .seconds ? 1000 : 1)
        // As Redis, which counts in milliseconds since 1970.
        guard !isTooLarge, isAbsolute || milliseconds <= .max - now else { return nil }
        return isAbsolute ? .milliseconds(milliseconds) - .milliseconds(now) : .milliseconds(milliseconds)
    }

    /// For commands that take nothing but a life above zero.
    static func life(
        _ arguments: Arguments, at index: Int, _ unit: Unit, isAbsolute: Bool = false, _ command: String
    ) throws(CommandError) -> Duration {
        guard let number = arguments.integer(index) else { throw .notInteger }
        guard number > 0, let life = life(number, unit, isAbsolute: isAbsolute) else {
            throw CommandError("ERR invalid expire time in '\(command)' command")
        }
        return life
    }

    /// `EX`, `PX`, `EXAT` or `PXAT` with its number, on which `index` is then. Nil: it is none of them.
    static func option(_ arguments: Arguments, _ index: inout Int, _ command: String) throws(CommandError) -> Duration? {
        guard let option = options.first(where: { arguments.has($0.word, at: index) }) else { return nil }
        index += 1
        guard index < arguments.count else { throw .syntax }
        return try life(arguments, at: index, option.unit, isAbsolute: option.isAbsolute, command)
    }
}
