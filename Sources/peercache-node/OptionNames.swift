#if Node
import PeerCache

/// Rewrites the library's messages to name command-line options and environment variables. Operators do not know the Swift properties.
enum OptionNames {
    /// A configuration error begins with a property name. This table maps that name to the node's setting. The first matching prefix wins.
    private static let subjects: [(prefix: String, setting: String)] = [
        ("cluster", "cluster"), ("bind.host", "bind"), ("bind", "bind"), ("advertise.host", "advertise"), ("memory", "memory"),
        ("limits.valueBytesMax", "valueMax"), ("identity.name", "name"), ("identity.zone", "zone"), ("identity.region", "region"),
        ("otherRegions", "otherRegion"), ("tier", "tier"), ("admin.token", "adminToken"), ("admin.host", "admin"), ("admin", "admin"),
        ("RedisPort: password", "redisPassword"), ("RedisPort: databases", "databases"), ("RedisPort: host", "redis"),
        ("RedisPort", "redis"),
    ]

    /// Swift names and snippets inside messages, in the order in which they are replaced.
    private static let properties: [(swift: String, node: String)] = [
        (", for example .megabytes(2)", ", for example 64MB"), (", or leave `advertise` nil", ", or leave the option out"),
        (".package(name: \"PeerCache\", …, traits: [\"TLS\"]), or --traits TLS", "build with --traits Node,TLS"),
        (".mutualTLS needs", "TLS needs"), (".mutualTLS has", "the list has"), ("(identity.region)", "(--region)"),
        ("`discovery`", "--peers or --dns"), ("`security`", "--secret-file or --tls-*"), ("`cluster`", "--cluster"),
        ("`hashKey`", "--hash-key-file"), ("`advertise`", "--advertise"), ("`bind`", "--bind"), ("`memory`", "--memory"),
        ("`otherRegions`", "--other-region"), ("`identity.zone`", "--zone"),
    ]

    static func replacingProperties(in text: String) -> String {
        properties.reduce(text) { $0.replacing($1.swift, with: $1.node) }
    }

    static func message(for error: any Error, settings: Settings) -> String {
        guard let error = error as? PeerCacheError else {
            return "\(error)"
        }
        var message = replacingProperties(in: error.message)
        if let underlying = error.underlying, !message.contains("\(underlying)") {
            message += " (\(underlying))"
        }
        let candidates = subjects + [("security", tlsSetting(in: message, settings))]
        guard let (prefix, setting) = candidates.first(where: { message.hasPrefix($0.prefix + " ") || message.hasPrefix($0.prefix + ":") })
        else { return message }
        let subject: String
        if Settings.names.contains(setting + "File") {
            subject =
                settings.text(setting + "File") == nil
                ? Settings.variable(setting) : "The content of \(settings.displayName(setting + "File"))"
        } else {
            subject = settings.displayName(setting)
        }
        return subject + message.dropFirst(prefix.count)
    }

    /// Returns the TLS setting that a `security` error is about. If the message quotes several paths, the first one identifies the setting.
    private static func tlsSetting(in message: String, _ settings: Settings) -> String {
        let mentions = ["tlsCertificate", "tlsKey", "tlsRoots"].compactMap { name in
            settings.text(name).flatMap { message.firstRange(of: "\"\($0)\"") }.map { (name: name, position: $0.lowerBound) }
        }
        return mentions.min { $0.position < $1.position }?.name ?? (message.contains("trait") ? "tlsCertificate" : "tlsNames")
    }
}
#endif
