package import PeerCacheCore

/// The master key from which each cache derives its hashing secret. A cache hashes its keys with that secret. A key's hash and the member
/// list together decide which peers store the entry.
///
/// The master key is derived from the cluster name and the cluster's original secret. Rotating the secret does not change the master key,
/// so no data has to move.
package struct HashKey: Sendable, Redacted {
    private static let keyBytes = 32

    private let secret: ClusterSecret
    /// A public identifier that reveals nothing about the key. Peers reject each other if their fingerprints differ.
    package let fingerprint: UInt64

    /// - Parameters:
    ///   - hashKey: At least 16 bytes, or `nil` to use the cluster secret. If several secrets are configured, pass the cluster's original
    ///     secret. If there is neither a secret nor a hash key, the hashes depend only on the cluster name. An attacker can then choose
    ///     keys that all map to one peer.
    ///   - cluster: The cluster name.
    /// - Throws: ``SecurityConfigurationError`` if `hashKey` is too short, or if it is `nil` and several secrets are configured.
    package init(_ hashKey: [UInt8]?, security: HandshakeSecurity, cluster: String) throws(SecurityConfigurationError) {
        try Cryptography.check()
        let root = try Self.rootSecret(hashKey: hashKey, security: security)
        secret = ClusterSecret(derived: root.derive("hash key", name: cluster, byteCount: Self.keyBytes))
        fingerprint = secret.tag("fingerprint")
    }

    /// Returns the secret from which the master key is derived.
    private static func rootSecret(hashKey: [UInt8]?, security: HandshakeSecurity) throws(SecurityConfigurationError) -> ClusterSecret {
        if let bytes = hashKey {
            guard bytes.count >= ClusterSecret.byteCountMin else {
                throw SecurityConfigurationError(message: "hashKey: \(bytes.count) bytes; it needs at least \(ClusterSecret.byteCountMin)")
            }
            return try ClusterSecret(bytes)
        }

        switch security {
        case .insecure:
            return .empty
        case .sharedSecret(let ring):
            guard ring.accepting.isEmpty else {
                throw SecurityConfigurationError(
                    message:
                        "hashKey: not set, but required with several secrets, because the next rotation would otherwise move every key; "
                        + "set it to the bytes of the first secret this cluster used"
                )
            }
            return ring.current
        }
    }

    /// Derives the 192-byte secret with which a cache hashes its keys. Peers with the same ``fingerprint`` derive the same secret. It costs
    /// six HMACs.
    package func hashSecret(cache: String) -> HashSecret {
        let bytes = secret.derive("cache", name: cache, byteCount: HashSecret.byteCount).copyBytes()
        // The length is a constant, so external input cannot cause this trap.
        guard let result = HashSecret(bytes) else {
            preconditionFailure("HKDF returned \(bytes.count) bytes")
        }
        return result
    }
}
