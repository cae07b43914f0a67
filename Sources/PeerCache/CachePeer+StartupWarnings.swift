internal import PeerCacheEngine

/// Warns at startup of settings that are valid, but are probably a mistake in production.
extension CachePeer {
    /// The length of 128 bits in hexadecimal.
    private static let recommendedSecretBytes = 32

    func warnOfWeakSecurity() {
        let metadata: Logger.Metadata = [LogKey.cluster.rawValue: "\(configuration.cluster)"]
        switch configuration.security?.kind {
        case .insecure?:
            cluster.logger.warning("Security is disabled; anyone who can reach the port can read and write the caches", metadata: metadata)
        case .sharedSecret(let secret, _)? where secret.utf8.count < Self.recommendedSecretBytes:
            cluster.logger.warning(
                "Shared secret is short and could be recovered from recorded traffic; generate one with `openssl rand -hex 32`",
                metadata: metadata
            )
        case .sharedSecret?, .mutualTLS?, nil:
            break
        }
    }

    func warnOfDevelopmentMode() {
        guard configuration.warnsOfDevelopmentMode else { return }
        cluster.logger.warning(
            """
            Release build is in development mode, so its caches are shared only on this machine; in production, set PEERCACHE_SECRET \
            and either PEERCACHE_DNS or PEERCACHE_PEERS
            """,
            metadata: [LogKey.cluster.rawValue: "\(configuration.cluster)"]
        )
    }
}
