package import Logging
internal import PeerCacheCore

/// Reads settings by name, such as `secretFile`, from the environment, the command line or swift-configuration, and parses their values.
///
/// `fromEnvironment`, `CachePeerConfiguration(reading:)` and `peercache-node` all use this type, so they accept the same spellings. Errors
/// and warnings name the setting as the user would write it, and never contain a password.
package struct Settings: Sendable {
    /// The command-line options, which take precedence over `lookUp`. This is nil if the program has no options for these settings.
    let options: [String: String]?
    /// Whether the settings can also have keys such as `peercache.secretFile`, which messages must then mention.
    let hasConfigurationKeys: Bool
    /// Receives warnings about settings that are usable but probably not what was meant.
    package let logger: Logger
    /// Returns the unparsed value of a setting.
    let lookUp: @Sendable (_ name: String, _ isSecret: Bool) -> String?

    // MARK: Text

    /// The value exactly as it was given. An empty variable counts as unset, because templates often produce one.
    func rawText(_ name: String, isSecret: Bool = false) -> String? {
        if let text = options?[name] {
            return text
        }
        return lookUp(name, isSecret).flatMap { $0.isEmpty ? nil : $0 }
    }

    /// Returns the value without surrounding whitespace, quotation marks or a byte-order mark, or nil if it is not set.
    package func text(_ name: String, isSecret: Bool = false) -> String? {
        guard let text = rawText(name, isSecret: isSecret).map(SettingText.cleaned) else { return nil }
        let isOption = options?[name] != nil
        return text.isEmpty && !isOption ? nil : text
    }

    /// The comma-separated items of the value, each cleaned like ``text(_:isSecret:)``.
    package func list(_ name: String) -> [String] {
        guard let text = text(name) else { return [] }
        let items = text.split { $0 == "," || $0.isNewline }
        return items.map(SettingText.cleaned).filter { !$0.isEmpty }
    }

    /// Reads a name that must be identical on all peers. Stray characters cause a warning, but are kept. The running peers may all have the
    /// same stray characters, so removing them here could split the cluster.
    func identifier(_ name: String) -> String? {
        guard let text = rawText(name) else { return nil }
        warnOfArtifacts(in: [text], at: displayName(name))
        return text
    }

    /// Reads a comma-separated list of names, and treats each one like ``identifier(_:)``.
    package func identifiers(_ name: String) -> [String] {
        let text = SettingText.trimmingWhitespace(rawText(name) ?? "")
        let items = text.split(separator: ",").map(SettingText.trimmingWhitespace)
        warnOfArtifacts(in: [text] + items, at: displayName(name))
        return items
    }

    func warnOfArtifacts(in texts: [String], at origin: String) {
        guard let artifacts = texts.lazy.map(SettingText.artifacts).first(where: { !$0.isEmpty }) else { return }
        logger.warning(
            """
            \(origin) contains \(artifacts.joined(separator: " and ")). The value is used exactly as given, so it will not match on \
            peers or clients that have the plain value
            """
        )
    }

    // MARK: Numbers

    package func number(_ name: String, _ range: ClosedRange<Int>) throws(PeerCacheError) -> Int? {
        guard let text = text(name) else { return nil }
        guard let number = Int(text), range.contains(number) else {
            throw invalidValueError(name, "expected a number from \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    package func flag(_ name: String) throws(PeerCacheError) -> Bool {
        switch text(name)?.lowercased() {
        case "true", "yes", "on", "1":
            return true
        case nil, "false", "no", "off", "0":
            return false
        default:
            throw invalidValueError(name, "expected true or false")
        }
    }

    private static let unitSizes: [Substring: Int] = ["K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40]

    /// Parses a size such as `128MB`, `0.5 GiB`, `256Mi` or `268435456`. All units are multiples of 1,024.
    func bytes(_ name: String) throws(PeerCacheError) -> Int? {
        guard let text = text(name) else { return nil }
        let advice = "expected a size with a unit, for example 128MB or 2GB"
        // "1,024MB" and "1,5GB" mean different things in different countries.
        guard !text.contains(",") else {
            throw invalidValueError(name, "a comma is ambiguous; use a size such as 1.5GB or 1024MB")
        }
        let pattern = /(?<count>[0-9.]+(?:E\+?[0-9]+)?)\s*(?:(?<prefix>[KMGT])I?)?(?<byteSuffix>B?)/
        guard let match = text.uppercased().wholeMatch(of: pattern), let count = Double(match.output.count) else {
            throw invalidValueError(name, advice)
        }
        let unit = Self.unitSizes[match.output.prefix ?? ""] ?? 1
        let hasUnit = match.output.prefix != nil || !match.output.byteSuffix.isEmpty
        // A small number without a unit was probably meant as megabytes.
        let unitlessBytesMin = 1024.0
        guard hasUnit || count >= unitlessBytesMin else {
            throw invalidValueError(name, "\(advice). A number without a unit counts as bytes")
        }
        guard let bytes = Int(exactly: (count * Double(unit)).rounded(.down)) else {
            throw invalidValueError(name, "the size is too large; use a size such as 128MB or 2GB")
        }
        return bytes
    }

    // MARK: Addresses

    package func endpoint(_ name: String) throws(PeerCacheError) -> CachePeerConfiguration.Endpoint? {
        guard let text = text(name) else { return nil }
        return try endpoint(text, of: name, ports: 0...65_535, advice: "expected HOST:PORT")
    }

    /// Parses one address of the setting `name`. The error gives `advice`, followed by what is wrong with the address.
    func endpoint(
        _ text: String,
        of name: String,
        ports: ClosedRange<Int> = 1...65_535,
        advice: String
    ) throws(PeerCacheError) -> CachePeerConfiguration.Endpoint {
        func addressError(_ cause: String) -> PeerCacheError {
            invalidValueError(name, "\(advice). The address \(Self.quoted(text)) \(cause)")
        }
        guard !text.contains("/"), !text.contains("@") else {
            throw addressError("is a URL; leave out the scheme, user, password and path")
        }
        guard !text.contains(where: { $0.isWhitespace || $0 == ";" }) else {
            throw addressError("contains white space or a semicolon; if the setting takes a list, separate the items with commas")
        }
        guard let colon = text.lastIndex(of: ":"), !text.hasSuffix("]"), !text.hasSuffix(":") else {
            throw addressError(Int(text) == nil ? "has no port" : "has no host")
        }
        var host = text[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") {
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            throw addressError("has several colons; put an IPv6 address in brackets, as in [::1]:7600")
        }
        guard !host.isEmpty else {
            throw addressError("has no host")
        }
        guard PeerAddress.isHost(host), host.utf8.count <= MemberLimits.hostBytesMax, !host.contains(where: { "\"'".contains($0) }) else {
            throw addressError("has an invalid host")
        }
        guard let port = Int(text[text.index(after: colon)...]), ports.contains(port) else {
            throw addressError("has no port in the range \(ports.lowerBound)...\(ports.upperBound)")
        }
        return .init(host: String(host), port: port)
    }

    // MARK: Messages

    package static func configurationError(_ message: String) -> PeerCacheError {
        PeerCacheError(.invalidConfiguration, message)
    }

    package func invalidValueError(_ name: String, _ advice: String) -> PeerCacheError {
        let text = text(name) ?? ""
        let artifacts = SettingText.artifacts(in: text)
        let hint = artifacts.isEmpty ? "" : ". The value contains \(artifacts.joined(separator: " and "))"
        return Self.configurationError("\(displayName(name)) is \(Self.quoted(text)): \(advice)\(hint)")
    }

    /// Quotes a value for a message, unless it may be a URL with credentials.
    static func quoted(_ text: String) -> String {
        let mayHaveCredentials = text.contains("@") || text.contains("://") || text.lowercased().contains("password=")
        return mayHaveCredentials ? "(redacted)" : "\"\(text)\""
    }

    /// Returns a setting's name for messages, such as `--secret-file (PEERCACHE_SECRET_FILE)`. If the program has no command-line options,
    /// the name is `peercache.secretFile (PEERCACHE_SECRET_FILE)`, or just the variable if it reads only the environment.
    package func displayName(_ name: String) -> String {
        let variable = Self.variable(name)
        if options != nil {
            return "\(Self.option(name)) (\(variable))"
        }
        if hasConfigurationKeys {
            return "peercache.\(name) (\(variable))"
        }
        return variable
    }

    package static func option(_ name: String) -> String {
        "--" + separatingWords(name, separator: "-").lowercased()
    }

    /// The environment variable of a setting. swift-configuration derives the same name from the setting's key.
    package static func variable(_ name: String) -> String {
        "PEERCACHE_" + separatingWords(name, separator: "_").uppercased()
    }

    private static func separatingWords(_ name: String, separator: Character) -> String {
        String(name.flatMap { $0.isUppercase ? [separator, $0] : [$0] })
    }
}
