/// How one process has set a cache up, in the words that the cache's page shows. It is part of the JSON of ``PeerStatus``.
package struct CacheProfile: Codable, Sendable, Hashable {
    private static let linesMax = 32
    private static let lineCharactersMax = 200

    let kind: String
    /// The options that matter for the cache or differ from their defaults, such as `ttl: 60 s`.
    let options: [String]
    /// The rules of this process's change feeds that invalidate the cache.
    let feedRules: [String]

    /// Creates a profile, and drops whatever exceeds the limits.
    package init(kind: String, options: [String], feedRules: [String]) {
        self.kind = Self.shortened(kind)
        self.options = options.prefix(Self.linesMax).map(Self.shortened)
        self.feedRules = feedRules.prefix(Self.linesMax).map(Self.shortened)
    }

    var bounded: CacheProfile { CacheProfile(kind: kind, options: options, feedRules: feedRules) }

    /// Formats the duration of an option.
    package static func text(of duration: Duration) -> String {
        let units: [(name: String, length: Duration)] = [("h", .seconds(3_600)), ("min", .seconds(60)), ("s", .seconds(1))]
        for unit in units where duration >= unit.length {
            let count = (duration / unit.length).rounded()
            if let wholeCount = Int(exactly: count), unit.length * wholeCount == duration {
                return "\(wholeCount) \(unit.name)"
            }
        }
        guard let milliseconds = Int(exactly: duration / .milliseconds(1)) else { return "\(duration)" }
        return "\(milliseconds) ms"
    }

    private static func shortened(_ line: String) -> String {
        String(line.unicodeScalars.prefix(lineCharactersMax))
    }
}
