/// A glob pattern for `SCAN` and `KEYS`. It supports `*`, `?`, `[abc]`, `[a-z]`, `[^a]` and backslash escapes.
struct Glob: Sendable {
    private enum Part: Sendable, Equatable {
        /// `*`, which matches any number of bytes.
        case any
        /// `?`, which matches any single byte.
        case one
        case byte(UInt8)
        case set([ClosedRange<UInt8>], isExcluded: Bool)

        func matches(_ byte: UInt8) -> Bool {
            switch self {
            case .any, .one:
                true
            case .byte(let expected):
                expected == byte
            case .set(let ranges, let isExcluded):
                ranges.contains { $0.contains(byte) } != isExcluded
            }
        }
    }

    private let parts: [Part]
    private let matchesAll: Bool

    init(_ pattern: [UInt8]) {
        var parts: [Part] = []
        var rest = pattern[...]
        while let byte = rest.popFirst() {
            switch Unicode.Scalar(byte) {
            case "*":
                if parts.last != .any {
                    parts.append(.any)
                }
            case "?":
                parts.append(.one)
            case "[":
                parts.append(Self.readSet(from: &rest))
            default:
                parts.append(.byte(Self.unescape(byte, from: &rest)))
            }
        }
        self.parts = parts
        matchesAll = parts == [.any]
    }

    /// Reads a set whose opening bracket has already been read. A set without a closing bracket extends to the end of the pattern.
    private static func readSet(from rest: inout ArraySlice<UInt8>) -> Part {
        let closingBracket = UInt8(ascii: "]")
        let isExcluded = rest.first == UInt8(ascii: "^")
        if isExcluded {
            rest.removeFirst()
        }

        var ranges: [ClosedRange<UInt8>] = []
        while let byte = rest.popFirst(), byte != closingBracket {
            let first = unescape(byte, from: &rest)
            var last = first
            if rest.first == ASCII.minus, let bound = rest.dropFirst().first, bound != closingBracket {
                rest.removeFirst(2)
                last = unescape(bound, from: &rest)
            }
            ranges.append(min(first, last)...max(first, last))
        }
        return .set(ranges, isExcluded: isExcluded)
    }

    /// Returns `byte`, or consumes and returns the next byte if `byte` is a backslash. A trailing backslash stands for itself.
    private static func unescape(_ byte: UInt8, from rest: inout ArraySlice<UInt8>) -> UInt8 {
        guard byte == ASCII.backslash else { return byte }
        return rest.popFirst() ?? byte
    }

    /// The maximum number of comparisons when a pattern is matched against a collection. Its members may be very numerous or very long.
    static let stepsMax = 1 << 26

    func matches(_ key: [UInt8]) -> Bool {
        var steps = Int.max
        return matches(key, &steps)
    }

    /// Matches `key` in O(pattern length × key length), because a mismatch backtracks only to the most recent `*`.
    /// - Parameter steps: The remaining comparison budget. If it is negative on return, the budget ran out and the result is meaningless.
    func matches(_ key: [UInt8], _ steps: inout Int) -> Bool {
        if matchesAll {
            return true
        }
        var part = 0
        var position = 0
        var star: (part: Int, position: Int)?
        while position < key.count {
            steps -= 1
            if steps < 0 {
                return false
            }
            if part < parts.count {
                if case .any = parts[part] {
                    star = (part, position)
                    part += 1
                    continue
                }
                if parts[part].matches(key[position]) {
                    part += 1
                    position += 1
                    continue
                }
            }

            // Backtrack, and let the most recent `*` match one more byte.
            guard let last = star else { return false }
            star = (last.part, last.position + 1)
            part = last.part + 1
            position = last.position + 1
        }
        return parts[part...].allSatisfy { $0 == .any }
    }
}
