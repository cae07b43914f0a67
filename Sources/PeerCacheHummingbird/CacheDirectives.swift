#if Hummingbird
internal import HTTPTypes

/// The `Cache-Control` directives that apply to a shared cache (RFC 9111, RFC 5861). All durations are in seconds.
struct CacheDirectives: Sendable, Hashable {
    var noStore = false
    var noCache = false
    var isPrivate = false
    var isPublic = false
    /// Whether stale responses are forbidden by `must-revalidate`, `proxy-revalidate` or `s-maxage`.
    var mustRevalidate = false
    var maxAge: Int?
    /// The value of `s-maxage`, which takes precedence over `maxAge`.
    var sharedMaxAge: Int?
    var staleWhileRevalidate: Int?
    var staleIfError: Int?

    /// Parses `Cache-Control`. Unknown directives are ignored. So are quoted field lists: `private="a, b"` is treated as `private`.
    init(_ fields: HTTPFields) {
        for field in fields where field.name == .cacheControl {
            var isQuoted = false
            var isEscaped = false
            let parts = field.value.utf8.split { byte in
                if byte == UInt8(ascii: "\""), !isEscaped {
                    isQuoted.toggle()
                }
                isEscaped = isQuoted && !isEscaped && byte == UInt8(ascii: "\\")
                return byte == UInt8(ascii: ",") && !isQuoted
            }
            for part in parts {
                add(part)
            }
            // An unterminated string may have swallowed a directive such as `private`, so caching is not safe.
            if isQuoted {
                noStore = true
            }
        }
    }

    private mutating func add(_ part: Substring.UTF8View) {
        let parts = part.split(separator: UInt8(ascii: "="), maxSplits: 1)
        guard let first = parts.first else { return }
        let value = parts.count > 1 ? parts[1] : nil
        switch Substring(first).trimmed.lowercased() {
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

    /// Parses `text` as seconds, capped at a year. Invalid text counts as zero. If the directive is repeated, the shortest duration wins.
    private static func shorter(_ seconds: Int?, _ text: Substring.UTF8View?) -> Int {
        let digits = Substring(text ?? "".utf8[...]).trimmed.filter { $0 != "\"" }
        let isNumber = !digits.isEmpty && digits.utf8.allSatisfy { 48...57 ~= $0 }
        return min(seconds ?? .max, isNumber ? min(Int(digits) ?? .max, 365 * 86_400) : 0)
    }
}
#endif
