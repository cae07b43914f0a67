/// A glob pattern for `SCAN` and `KEYS`. It supports `*`, `?`, `[abc]`, `[a-z]`, `[^a]` and backslash escapes.
struct Glob: Sendable {
    private enum Part: Sendable {
        case any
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

    private var parts: [Part] = []
    private var matchesAll = false

    init(_ pattern: [UInt8]) {
        var index = 0
        func next() -> UInt8 {
            if pattern[index] == UInt8(ascii: "\\"), index + 1 < pattern.count {
                index += 1
            }
            defer { index += 1 }
            return pattern[index]
        }
        while index < pattern.count {
            switch pattern[index] {
            case UInt8(ascii: "*"):
                index += 1
                if case .any? = parts.last {
                    continue
                }
                parts.append(.any)
            case UInt8(ascii: "?"):
                index += 1
                parts.append(.one)
            case UInt8(ascii: "["):
                index += 1
                let isExcluded = index < pattern.count && pattern[index] == UInt8(ascii: "^")
                if isExcluded {
                    index += 1
                }
                var ranges: [ClosedRange<UInt8>] = []
                while index < pattern.count, pattern[index] != UInt8(ascii: "]") {
                    let first = next()
                    if index + 1 < pattern.count, pattern[index] == UInt8(ascii: "-"), pattern[index + 1] != UInt8(ascii: "]") {
                        index += 1
                        let last = next()
                        ranges.append(min(first, last)...max(first, last))
                    } else {
                        ranges.append(first...first)
                    }
                }
                index += 1
                parts.append(.set(ranges, isExcluded: isExcluded))
            default:
                parts.append(.byte(next()))
            }
        }
        if case .any? = parts.first, parts.count == 1 {
            matchesAll = true
        }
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
            guard let last = star else { return false }
            star = (last.part, last.position + 1)
            part = last.part + 1
            position = last.position + 1
        }
        return parts[part...].allSatisfy {
            if case .any = $0 {
                true
            } else {
                false
            }
        }
    }
}
