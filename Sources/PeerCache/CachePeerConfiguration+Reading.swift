#if Configuration
public import Configuration
public import Logging

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

extension CachePeerConfiguration {
    /// Reads the configuration through swift-configuration, from environment variables, files or any other provider.
    ///
    /// The keys are the options of `peercache-node`, prefixed with `peercache`. For example, `--secret-file` is the key
    /// `peercache.secretFile` and the environment variable `PEERCACHE_SECRET_FILE`. Missing or empty settings keep their defaults.
    ///
    /// - `bind`, `advertise`, `admin`: `HOST:PORT`. `peers`: a list of such addresses. `dns`: `NAME:PORT`, or the name of an SRV record.
    /// - `secret`, `adminToken`: at least 16 bytes without whitespace. Surrounding whitespace is ignored. `secretFile` and `adminTokenFile`
    ///   name files that contain them, and take precedence.
    /// - `acceptedSecret`, `hashKey`, and their `…File` forms: used to rotate the secret. See `docs/encryption.md`.
    /// - `tlsCertificate`, `tlsKey`, `tlsRoots`: file paths. `tlsNames`: a list of names.
    /// - `memory`, `valueMax`: sizes such as `128MB`, `256Mi` or `0.5GB`, or a number of bytes.
    /// - `role`: `peer` or `observer`, which is also called `proxy`. `minimumPeers`: 1...65,535.
    /// - `cluster` (default `peercache`), `name`, `zone`, `region`, `release`: strings. `otherRegion`: `NAME=HOST:PORT,…`.
    /// - `tier`: a Redis URL. `tierRoots`: the path of the root certificates for a `rediss://` URL.
    /// - `tierDurable`: `true` if the values in the tier stay valid after its server restarts.
    ///
    /// Unlike ``fromEnvironment(cluster:environment:logger:)``, this has no development mode, and `bind` defaults to 127.0.0.1:7600.
    /// Without `dns` or `peers`, a release build starts only in its checkout.
    /// A list can be a comma-separated string. Unknown `PEERCACHE_` variables in the process's environment are logged as warnings.
    ///
    /// - Throws: ``PeerCacheError/Code/invalidConfiguration`` for an invalid setting. The message names it, its value and the fix.
    public init(reading config: ConfigReader) throws(PeerCacheError) {
        try self.init(reading: config, logger: Logger(label: "peercache"))
    }

    /// Reads the settings like ``init(reading:)``. Warnings about them go to `logger`, which also becomes the peer's ``logger``.
    public init(reading config: ConfigReader, logger: Logger) throws(PeerCacheError) {
        let settings = Settings(config, logger: logger)
        settings.warnOfUnknownVariables(in: ProcessInfo.processInfo.environment)
        try self.init(settings)
        if case .none = discovery.kind {
            buildWithoutSettings = .current
        }
    }
}

extension Settings {
    /// Reads the settings through swift-configuration.
    /// - Parameter options: The command-line options, or nil if the program has no options for these settings.
    package init(_ config: ConfigReader, options: [String: String]? = nil, logger: Logger = Logger(label: "peercache")) {
        let config = config.scoped(to: "peercache")
        self.init(options: options, hasConfigurationKeys: true, logger: logger) { name, isSecret in
            let key = ConfigKey([name])
            // A configuration file may store the setting as a number, a Boolean or a list.
            var text: String? = config.string(forKey: key, isSecret: isSecret)
            if text == nil {
                text = config.int(forKey: key, isSecret: isSecret)?.description
            }
            if text == nil {
                text = config.double(forKey: key, isSecret: isSecret)?.description
            }
            if text == nil {
                text = config.bool(forKey: key, isSecret: isSecret)?.description
            }
            if text == nil {
                text = config.stringArray(forKey: key, isSecret: isSecret)?.joined(separator: ",")
            }
            return text
        }
    }
}
#endif
