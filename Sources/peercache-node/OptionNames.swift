#if Node
import PeerCache
import PeerCacheCore

/// Rewrites the library's messages to name command-line options and environment variables. Operators do not know the Swift properties.
enum OptionNames {
    /// The node's setting for each property that a `SettingProblem` can name.
    private static let settingsByProperty = [
        "cluster": "cluster",
        "bind.host": "bind",
        "bind": "bind",
        "advertise.host": "advertise",
        "memory": "memory",
        "limits.valueBytesMax": "valueMax",
        "identity.name": "name",
        "identity.zone": "zone",
        "identity.region": "region",
        "otherRegions": "otherRegion",
        "tier": "tier",
        "tier.roots": "tierRoots",
        "admin.token": "adminToken",
        "admin.host": "admin",
        "admin": "admin",
        "RedisPort: password": "redisPassword",
        "RedisPort: databases": "databases",
        "RedisPort: host": "redis",
        "RedisPort": "redis",
        "security": "tlsNames",
    ]

    private static let tlsFileSettings = ["tlsCertificate", "tlsKey", "tlsRoots"]

    /// The options that replace the property names which log messages and advice quote in backticks.
    private static let properties: [(swift: String, node: String)] = [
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
        if let problem = error.settingProblem {
            let subject = subject(of: problem, in: settings)
            message = subject + replacingProperties(in: problem.commandLineText)
        }
        if let underlying = error.underlying, !message.contains("\(underlying)") {
            message += " (\(underlying))"
        }
        return message
    }

    /// Returns the name with which the message about a problem begins.
    private static func subject(of problem: SettingProblem, in settings: Settings) -> String {
        if let path = problem.path, let setting = tlsFileSettings.first(where: { settings.text($0) == path }) {
            return source(of: setting, in: settings)
        }
        guard let setting = settingsByProperty[problem.property] else {
            return problem.property
        }
        return source(of: setting, in: settings)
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
}
#endif
