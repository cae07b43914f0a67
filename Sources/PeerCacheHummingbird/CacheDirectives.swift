#if Hummingbird
internal import HTTPTypes
internal import PeerCacheCore

/// The `Cache-Control` directives that apply to a shared cache (RFC 9111, RFC 5861).
struct CacheDirectives: Sendable, Hashable {
    /// Longer durations are reduced to one year.
    private static let durationMax = TimeSpan.seconds(365 * 86_400)

    var noStore = false
    var noCache = false
    var isPrivate = false
    var isPublic = false
    /// Whether stale responses are forbidden by `must-revalidate`, `proxy-revalidate` or `s-maxage`.
    var mustRevalidate = false
    var maxAge: TimeSpan?
    /// The value of `s-maxage`, which takes precedence over `maxAge`.
    var sharedMaxAge: TimeSpan?
    var staleWhileRevalidate: TimeSpan?
    var staleIfError: TimeSpan?

    /// Parses `Cache-Control`. Unknown directives are ignored. So are quoted field lists: `private="a, b"` is treated as `private`.
    init(_ fields: HTTPFields) {
        for field in fields where field.name == .cacheControl {
            add(list: field.value)
        }
    }

    /// Splits a header's value at each comma that is not inside a quoted string, and adds the directives.
    private mutating func add(list: String) {
        var isQuoted = false
        var isEscaped = false
        let directives = list.utf8.split { byte in
            if isEscaped {
                isEscaped = false
            } else if byte == UInt8(ascii: "\"") {
                isQuoted.toggle()
            } else if byte == UInt8(ascii: "\\") {
                isEscaped = isQuoted
            }
            return byte == UInt8(ascii: ",") && !isQuoted
        }
        for directive in directives {
            add(directive: directive)
        }

        // An unterminated string may have swallowed a directive such as `private`, so caching is not safe.
        if isQuoted {
            noStore = true
        }
    }

    private mutating func add(directive: Substring.UTF8View) {
        let parts = directive.split(separator: UInt8(ascii: "="), maxSplits: 1)
        guard let name = parts.first else { return }
        let value = parts.count > 1 ? Substring(parts[1]) : ""

        switch Substring(name).trimmed.lowercased() {
        case "no-store":
            noStore = true
        case "no-cache":
            noCache = true
        case "private":
            isPrivate = true
        case "public":
            isPublic = true
        case "must-revalidate", "proxy-revalidate":
            mustRevalidate = true
        case "max-age":
            maxAge = Self.shorter(maxAge, value)
        case "s-maxage":
            sharedMaxAge = Self.shorter(sharedMaxAge, value)
            mustRevalidate = true
        case "stale-while-revalidate":
            staleWhileRevalidate = Self.shorter(staleWhileRevalidate, value)
        case "stale-if-error":
            staleIfError = Self.shorter(staleIfError, value)
        default:
            break
        }
    }

    /// Returns the shorter of an earlier value and the seconds in `text`, so that the shortest duration wins if a directive is repeated.
    private static func shorter(_ earlier: TimeSpan?, _ text: Substring) -> TimeSpan {
        min(earlier ?? .max, duration(in: text))
    }

    /// Parses a number of seconds, which may be quoted. Invalid text counts as zero.
    private static func duration(in text: Substring) -> TimeSpan {
        let digits = text.trimmed.filter { $0 != "\"" }
        let asciiDigits = UInt8(ascii: "0")...UInt8(ascii: "9")
        guard !digits.isEmpty, digits.utf8.allSatisfy(asciiDigits.contains) else { return .zero }
        // The conversion can fail only because the number is too large.
        guard let seconds = Int64(digits) else { return durationMax }
        return min(.seconds(seconds), durationMax)
    }
}
#endif
