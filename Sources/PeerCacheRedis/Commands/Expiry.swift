internal import PeerCacheCore
internal import PeerCacheTransport

/// Converts the expiry arguments of commands to TTLs.
enum Expiry {
    enum Unit: Sendable {
        case seconds
        case milliseconds

        func duration(of number: Int64) -> Duration {
            switch self {
            case .seconds:
                .seconds(number)
            case .milliseconds:
                .milliseconds(number)
            }
        }

        /// Returns a TTL as it appears in a reply.
        func number(for ttl: TimeToLive) -> Int64 {
            nearestNumber(toMilliseconds: Int64(clamping: ttl.milliseconds))
        }

        /// Returns an instant as it appears in a reply, which is as a Unix time.
        func number(for time: WallTime) -> Int64 {
            nearestNumber(toMilliseconds: Int64(clamping: time.milliseconds))
        }

        private func nearestNumber(toMilliseconds milliseconds: Int64) -> Int64 {
            switch self {
            case .seconds:
                (milliseconds + Duration.millisecondsPerSecond / 2) / Duration.millisecondsPerSecond
            case .milliseconds:
                milliseconds
            }
        }
    }

    /// What the number in an expiry argument counts from.
    enum Origin: Sendable {
        case now
        case unixEpoch
    }

    /// An option of `SET` or `GETEX` that is followed by an expiry.
    private struct Option {
        let word: StaticString
        let unit: Unit
        let origin: Origin
    }

    private static let options = [
        Option(word: "EX", unit: .seconds, origin: .now),
        Option(word: "PX", unit: .milliseconds, origin: .now),
        Option(word: "EXAT", unit: .seconds, origin: .unixEpoch),
        Option(word: "PXAT", unit: .milliseconds, origin: .unixEpoch),
    ]

    /// Redis keeps times as 64-bit milliseconds, and rejects those that do not fit.
    private static let validRange = Duration.milliseconds(Int64.min)...Duration.milliseconds(Int64.max)

    /// Returns whether a TTL has already run out, so that a write with this TTL removes the key instead.
    static func isImmediate(_ ttl: Duration?) -> Bool {
        guard let ttl else { return false }
        return ttl <= .zero
    }

    /// Returns the TTL counted from now, which is negative for a time in the past. Returns nil if the time overflows.
    static func ttl(_ number: Int64, _ unit: Unit, since origin: Origin = .now) -> Duration? {
        let duration = unit.duration(of: number)
        guard validRange.contains(duration) else { return nil }

        let elapsedSinceEpoch = Duration.milliseconds(Int64(clamping: ClusterClock.wallNow.milliseconds))
        switch origin {
        case .now:
            // Like Redis, reject an expiry that overflows when it is expressed in milliseconds since 1970.
            guard validRange.contains(elapsedSinceEpoch + duration) else { return nil }
            return duration
        case .unixEpoch:
            return duration - elapsedSinceEpoch
        }
    }

    /// Parses the expiry argument of a command that accepts only positive values.
    static func ttl(
        _ arguments: Arguments,
        at index: Int,
        _ unit: Unit,
        since origin: Origin = .now,
        _ command: String
    ) throws(CommandError) -> Duration {
        guard let number = arguments.integer(index) else { throw .notInteger }
        guard number > 0, let duration = ttl(number, unit, since: origin) else {
            throw CommandError("ERR invalid expire time in '\(command)' command")
        }
        return duration
    }

    /// Parses `EX`, `PX`, `EXAT` or `PXAT` and its number, and leaves `index` on the number. Returns nil for any other argument.
    static func option(_ arguments: Arguments, _ index: inout Int, _ command: String) throws(CommandError) -> Duration? {
        guard let option = options.first(where: { arguments.has($0.word, at: index) }) else { return nil }
        index += 1
        guard index < arguments.count else { throw .syntax }
        return try ttl(arguments, at: index, option.unit, since: option.origin, command)
    }
}

extension Expiry {
    /// An `EXPIRE` option that makes the new expiry conditional on the current one.
    enum Condition: String, Sendable {
        case ifNone = "NX"
        case ifSome = "XX"
        case ifLater = "GT"
        case ifSooner = "LT"

        /// Returns whether `new` may replace `old`. A key without an expiry is treated as having an infinite TTL.
        func allows(_ new: Duration, insteadOf old: Duration?) -> Bool {
            switch self {
            case .ifNone:
                return old == nil
            case .ifSome:
                return old != nil
            case .ifLater:
                guard let old else { return false }
                return new > old
            case .ifSooner:
                guard let old else { return true }
                return new < old
            }
        }
    }
}
