public import Logging
internal import PeerCacheCore

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

extension CachePeerConfiguration {
    /// Returns a configuration for both development and production, which it reads from the `PEERCACHE_` variables
    /// (`docs/reference/environment.md`).
    ///
    /// ``CacheProcess`` calls this method for you. Call it yourself only if you create a ``CachePeer`` directly.
    ///
    /// If no variable gives an address, a secret or a certificate, up to eight instances on this machine find each other. Each listens on
    /// 127.0.0.1, on the first free one of eight ports between 17600 and 17999. A release build then starts only in its checkout, and
    /// warns that it cannot reach other machines.
    ///
    /// Those instances join each other only if the same user runs them from the same checkout. Outside a checkout, a debug build joins
    /// that user's instances in its own directory. Peers in a test runner join only those of the same process. These restrictions do not
    /// apply if you set ``discovery`` or change the host of ``bind``.
    ///
    /// In production, set `PEERCACHE_SECRET` and either `PEERCACHE_DNS` or `PEERCACHE_PEERS`. The peer then listens on all interfaces, on
    /// the port that those addresses share, or else on port 7600. `PEERCACHE_BIND` overrides this.
    ///
    /// - Parameters:
    ///   - cluster: The cluster's name, unless `PEERCACHE_CLUSTER` is set.
    ///   - environment: The variables to read. Defaults to the environment of this process.
    ///   - logger: Receives warnings about the variables, and becomes the peer's ``logger``.
    /// - Throws: `.invalidConfiguration` if a variable is invalid, or if a production setup lacks its secret or its peers. The message says
    ///   what to set.
    public static func fromEnvironment(
        cluster: String,
        environment: [String: String]? = nil,
        logger: Logger = Logger(label: "peercache")
    ) throws(PeerCacheError) -> CachePeerConfiguration {
        try CachePeerConfiguration(
            cluster: cluster,
            environment: environment ?? ProcessInfo.processInfo.environment,
            logger: logger,
            build: .current
        )
    }

    /// Returns whether the variables choose a role. `environment` defaults to that of this process.
    static func setsRole(environment: [String: String]?, logger: Logger) -> Bool {
        let settings = Settings(environment: environment ?? ProcessInfo.processInfo.environment, logger: logger)
        return settings.text("role") != nil
    }

    init(cluster: String, environment: [String: String], logger: Logger, build: BuildKind) throws(PeerCacheError) {
        let settings = Settings(environment: environment, logger: logger)
        settings.warnOfUnknownVariables(in: environment)
        try self.init(settings, defaultCluster: cluster)
        settingNames.bind = "bind (\(Settings.variable("bind")))"
        settingNames.minimumPeers = Settings.variable("minimumPeers")
        if let admin, admin.token == nil, !admin.isLoopback {
            throw settings.invalidValueError(
                "admin",
                "other machines can reach this address, so set PEERCACHE_ADMIN_TOKEN to the output of `openssl rand -hex 16`"
            )
        }
        guard let productionSetting = Self.productionSettings.first(where: { settings.text($0, isSecret: true) != nil }) else {
            useDevelopmentAddresses(in: .current)
            buildWithoutSettings = build
            return
        }
        bind = try settings.endpoint("bind") ?? Endpoint(host: "::", port: discoveryPort ?? 7600)
        guard missingProductionSettings.isEmpty else {
            throw Settings.configurationError(
                "\(Settings.variable(productionSetting)) is set, but the setup is incomplete. "
                    + missingProductionSettings.joined(separator: " ")
            )
        }
    }

    /// The settings that turn off development mode. If it stayed on despite one of them, each machine would silently form its own cluster.
    /// One TLS setting is enough here, because the parser requires all four.
    private static let productionSettings = ["dns", "peers", "secretFile", "secret", "tlsCertificate", "bind", "advertise", "otherRegion"]

    /// One sentence of advice for each setting that a production peer needs and does not have.
    private var missingProductionSettings: [String] {
        var advice: [String] = []
        if case .none = discovery.kind {
            advice.append(
                "Set PEERCACHE_DNS to a name that resolves to all instances, as in shop.internal:7600, or list their addresses in "
                    + "PEERCACHE_PEERS, as in 10.0.0.1:7600,10.0.0.2:7600. A single instance can list itself."
            )
        }
        if security == nil, !bind.isLoopback {
            advice.append(
                "Set PEERCACHE_SECRET to the output of `openssl rand -hex 32`, or PEERCACHE_SECRET_FILE to a file that contains it. "
                    + "Use the same secret on all instances."
            )
        }
        return advice
    }

    /// The port at which discovery expects every peer, or nil if the ports differ or are not known yet.
    private var discoveryPort: Int? {
        switch discovery.kind {
        case .dns(_, let port):
            return port
        case .peers(let addresses):
            let ports = addresses.compactMap { PeerAddress($0)?.port }
            return Set(ports).count == 1 ? Int(ports[0]) : nil
        case .none, .services, .custom:
            return nil
        }
    }
}
