import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests the glob patterns of `SCAN` and `KEYS`.
@Suite(.parallel) struct GlobTests {
    @Test func matchingStopsWhenStepBudgetRunsOut() {
        let glob = Glob(Array(("*" + String(repeating: "a", count: 100) + "b").utf8))
        let key = [UInt8](repeating: 0x61, count: 1000)
        var steps = 1000
        #expect(!glob.matches(key, &steps))
        #expect(steps < 0)
        steps = 200_000
        #expect(!glob.matches(key, &steps))
        #expect(steps > 0)
    }

    @Test(arguments: [
        ("*", "", true), ("a*", "abc", true), ("a*c", "abcbc", true), ("a*d", "abc", false), ("?", "", false), ("a?c", "abc", true),
        ("[ab]x", "bx", true), ("[^ab]x", "bx", false), ("[a-c]*", "cat", true), ("\\*", "*", true), ("\\*", "a", false),
        ("a\\", "a\\", true),
        ("[", "a", false), ("*:1:*", "app:1:k", true), ("h[[]", "h[", true), ("", "", true), ("", "a", false),
    ])
    func patternMatchesExpectedKeys(pattern: String, key: String, isMatch: Bool) {
        #expect(Glob(Array(pattern.utf8)).matches(Array(key.utf8)) == isMatch, "\(pattern) and \(key)")
    }

    /// Matching this pattern would take exponential time if the matcher backtracked to every `*`.
    @Test func patternWithManyStarsIsFast() {
        let pattern = String(repeating: "*a", count: 500) + "b"
        #expect(!Glob(Array(pattern.utf8)).matches([UInt8](repeating: UInt8(ascii: "a"), count: 1024)))
    }
}
