#if Hummingbird
public import HTTPTypes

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

extension Substring {
    var trimmed: Substring {
        let isBlank = { (character: Character) in character == " " || character == "\t" }
        guard let last = lastIndex(where: { !isBlank($0) }) else { return "" }
        return self[...last].drop(while: isBlank)
    }
}

extension HTTPField.Name {
    /// The `Cache-Tag` header, which lists tags for ``ResponseCache/removeAll(tagged:)``. Separate up to 192 tags with commas or spaces.
    public static let cacheTag = Self("Cache-Tag")!  // The literal is a valid field name.
}

extension HTTPFields {
    /// The request headers that `Vary` lists.
    var vary: [HTTPField.Name] {
        self[values: .vary].flatMap { $0.split(separator: ",") }.compactMap { HTTPField.Name(String($0.trimmed)) }
    }

    /// The tags in `Cache-Tag`, without duplicates.
    var cacheTags: [String] {
        var tags: [String] = []
        var seen: Set<String> = []
        for list in self[values: .cacheTag] {
            for tag in list.split(whereSeparator: { ", \t".contains($0) }).map(String.init) where seen.insert(tag).inserted {
                tags.append(tag)
            }
        }
        return tags
    }
}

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
