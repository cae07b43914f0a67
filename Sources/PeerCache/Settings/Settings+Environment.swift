internal import Logging

extension Settings {
    /// Reads the settings from `PEERCACHE_` variables.
    init(environment: [String: String], logger: Logger) {
        self.init(options: nil, hasConfigurationKeys: false, logger: logger) { name, _ in environment[Self.variable(name)] }
    }

    /// The names of all settings. Those of `peercache-node` are included, because an application often shares its environment with a node.
    package static let names = [
        "bind", "advertise", "peers", "dns", "cluster", "name", "zone", "role", "minimumPeers", "secret", "secretFile", "acceptedSecret",
        "acceptedSecretFile", "hashKey", "hashKeyFile", "tlsCertificate", "tlsKey", "tlsRoots", "tlsNames", "memory", "valueMax", "admin",
        "adminToken", "adminTokenFile", "tier", "tierRoots", "tierDurable", "region", "otherRegion", "redis", "redisPassword",
        "redisPasswordFile", "databases", "copies", "ttl", "hideKeys", "logLevel", "release",
    ]

    /// The variables that this package's manifest, scripts and tests use. Each entry is a prefix: `BENCH` covers `PEERCACHE_BENCH_SECRET`.
    private static let developmentVariables = [
        "BENCH", "CHAOS", "CI", "DEPENDENCIES", "DOCS", "FUZZ", "GOLDEN", "HOSTILE_FRAMES", "NO_FILES", "OPERATIONS", "OPTIMIZE",
        "PAGES", "REHEARSAL", "RELEASED", "TESTS", "TRACES",
    ]
    /// Variables that tell this package's scripts where a program is. If the value is not a path, the user probably mistyped a setting.
    private static let programVariables = ["PEERCACHE_NODE", "PEERCACHE_REDIS_SERVER"]

    /// Logs a warning for each variable that looks like a PeerCache setting but is unknown. This is not an error, because other programs
    /// and newer versions may use the same prefix.
    package func warnOfUnknownVariables(in environment: [String: String]) {
        let known = Self.names.map(Self.variable)
        for (variable, value) in environment.sorted(by: { $0.key < $1.key }) where !known.contains(variable) {
            guard Self.normalized(variable).starts(with: "PEERCACHE"), !Self.isUnrelated(variable, value) else { continue }
            let artifacts = SettingText.artifacts(in: variable).joined(separator: " and ")
            let cause = artifacts.isEmpty ? "" : ", whose name contains \(artifacts)"
            let suggestion = Self.closest(to: variable, in: known).map { "; did you mean \($0)?" } ?? ""
            logger.warning("Ignoring unknown environment variable \(SettingText.cleaned(variable))\(cause)\(suggestion)")
        }
    }

    /// Throws if an environment file has Windows line endings (CRLF). swift-configuration does not split such a file into lines, so the
    /// first variable's value contains all later variables. An error message that quoted this value could reveal secrets.
    func checkLineEndings() throws(PeerCacheError) {
        for name in Self.names {
            guard let text = rawText(name, isSecret: true), text.contains("\r\n") || text.contains("\r") else { continue }
            let laterLines = text.split(whereSeparator: \.isNewline).dropFirst()
            let hasAssignment = laterLines.contains { $0.prefixMatch(of: /\s*[A-Z]+_\w+\s*=/) != nil }
            guard hasAssignment else { continue }
            throw Self.configurationError(
                "\(displayName(name)) contains further variables, because its file has Windows line endings (CRLF); save the file with LF"
            )
        }
    }

    private static func isUnrelated(_ variable: String, _ value: String) -> Bool {
        // Kubernetes injects variables with these suffixes for every service whose name begins with "peercache".
        if variable.contains(/_SERVICE_(HOST$|PORT)|_PORT_[0-9]+_(TCP|UDP|SCTP)/) {
            return true
        }
        if variable.hasSuffix("_PORT"), value.prefixMatch(of: /(tcp|udp|sctp):/) != nil {
            return true
        }
        if programVariables.contains(variable), value.contains("/"), !value.contains("://") {
            return true
        }
        // The tests read a number from `PEERCACHE_SEED`. Any other value, such as an address, is probably meant as a seed peer.
        if variable == "PEERCACHE_SEED", UInt64(value) != nil {
            return true
        }
        return developmentVariables.contains { (variable + "_").hasPrefix("PEERCACHE_\($0)_") }
    }

    private static func normalized(_ variable: String) -> [Character] {
        Array(variable.uppercased().filter { $0.isLetter || $0.isNumber })
    }

    /// Returns the known variable that differs only by a typo. If there is none, returns a known variable that ends in the same word.
    private static func closest(to variable: String, in known: [String]) -> String? {
        let lengthMax = 64
        let suffixLengthMin = 3
        let shortSuffixLengthMax = 4

        let typed = normalized(variable)
        let suffix = typed.dropFirst("PEERCACHE".count)
        guard typed.count <= lengthMax, suffix.count >= suffixLengthMin else { return nil }
        let distances = known.map { (variable: $0, edits: editDistance(typed, normalized($0))) }
        // Two edits could turn a short name into an unrelated one.
        let editsMax = suffix.count > shortSuffixLengthMax ? 2 : 1
        if let best = distances.min(by: { $0.edits < $1.edits }), best.edits <= editsMax {
            return best.variable
        }
        return known.first { $0.hasSuffix("_" + String(suffix)) }
    }

    /// The Levenshtein distance.
    private static func editDistance(_ source: [Character], _ target: [Character]) -> Int {
        var previous = Array(0...target.count)
        for (row, character) in source.enumerated() {
            var current = [row + 1]
            for (column, other) in target.enumerated() {
                let substitution = previous[column] + (character == other ? 0 : 1)
                let deletion = previous[column + 1] + 1
                let insertion = current[column] + 1
                current.append(min(substitution, deletion, insertion))
            }
            previous = current
        }
        return previous[target.count]
    }
}
