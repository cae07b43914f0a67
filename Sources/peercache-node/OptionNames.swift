#if Node
import PeerCache

/// Rewrites the library's messages to name command-line options and environment variables. Operators do not know the Swift properties.
enum OptionNames {
    /// A configuration error begins with a property name. This table maps that name to the node's setting. The first matching prefix wins.
    private static let subjects: [(prefix: String, setting: String)] = [
        ("cluster", "cluster"),
        ("bind.host", "bind"),
        ("bind", "bind"),
        ("advertise.host", "advertise"),
        ("memory", "memory"),
        ("limits.valueBytesMax", "valueMax"),
        ("identity.name", "name"),
        ("identity.zone", "zone"),
        ("identity.region", "region"),
        ("otherRegions", "otherRegion"),
        ("tier", "tier"),
        ("admin.token", "adminToken"),
        ("admin.host", "admin"),
        ("admin", "admin"),
        ("RedisPort: password", "redisPassword"),
        ("RedisPort: databases", "databases"),
        ("RedisPort: host", "redis"),
        ("RedisPort", "redis"),
    ]

    /// Swift names and snippets inside messages, in the order in which they are replaced.
    private static let properties: [(swift: String, node: String)] = [
        (", for example .megabytes(2)", ", for example 64MB"),
        (", or leave `advertise` nil", ", or leave the option out"),
        (".package(name: \"PeerCache\", …, traits: [\"TLS\"]), or --traits TLS", "build with --traits Node,TLS"),
        (".mutualTLS needs", "TLS needs"),
        (".mutualTLS has", "the list has"),
        ("(identity.region)", "(--region)"),
        ("`discovery`", "--peers or --dns"),
        ("`security`", "--secret-file or --tls-*"),
        ("`cluster`", "--cluster"),
        ("`hashKey`", "--hash-key-file"),
        ("`advertise`", "--advertise"),
        ("`bind`", "--bind"),
        ("`memory`", "--memory"),
        ("`otherRegions`", "--other-region"),
        ("`identity.zone`", "--zone"),
    ]

    static func replacingProperties(in text: String) -> String {
        var text = text
        for property in properties {
            text = text.replacing(property.swift, with: property.node)
        }
        return text
    }

    static func message(for error: any Error, settings: Settings) -> String {
        guard let error = error as? PeerCacheError else {
            return "\(error)"
        }
        var message = replacingProperties(in: error.message)
        if let underlying = error.underlying, !message.contains("\(underlying)") {
            message += " (\(underlying))"
        }

        let candidates = subjects + [(prefix: "security", setting: tlsSetting(in: message, settings))]
        let subject = candidates.first { message.hasPrefix($0.prefix + " ") || message.hasPrefix($0.prefix + ":") }
        guard let subject else { return message }
        return source(of: subject.setting, in: settings) + message.dropFirst(subject.prefix.count)
    }

    /// Names the option, variable or file from which a setting's value came.
    private static func source(of setting: String, in settings: Settings) -> String {
        let fileSetting = setting + "File"
        guard Settings.names.contains(fileSetting) else {
            return settings.displayName(setting)
        }
        // A secret has no option of its own. It comes either from a file or from an environment variable.
        if settings.text(fileSetting) != nil {
            return "The content of \(settings.displayName(fileSetting))"
        }
        return Settings.variable(setting)
    }

    /// Returns the TLS setting that a `security` error is about. If the message quotes several paths, the first one identifies the setting.
    private static func tlsSetting(in message: String, _ settings: Settings) -> String {
        var mentions: [(setting: String, position: String.Index)] = []
        for setting in ["tlsCertificate", "tlsKey", "tlsRoots"] {
            guard let path = settings.text(setting), let range = message.firstRange(of: "\"\(path)\"") else { continue }
            mentions.append((setting, range.lowerBound))
        }
        if let first = mentions.min(by: { $0.position < $1.position }) {
            return first.setting
        }
        // Without a path, the error is about the missing TLS trait or about the allowed names.
        return message.contains("trait") ? "tlsCertificate" : "tlsNames"
    }
}
#endif
