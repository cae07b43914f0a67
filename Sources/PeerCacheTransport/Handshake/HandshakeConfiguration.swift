package import PeerCacheCore
internal import PeerCacheMembership

/// A peer's handshake settings. All handshakes share one instance, because deriving the key IDs takes several HKDF calls.
package struct HandshakeConfiguration: Sendable {
    package static let clusterBytesMax = 128

    package let cluster: String
    package let me: PeerID
    /// The role that this process declares when it dials. A listener is always a peer, because observers do not listen.
    package let role: PeerRole
    /// The supported wire versions. The highest version that both sides support is used.
    package let versions: ClosedRange<UInt16>
    /// The frame ciphers that this side supports: `.aes256GCM`, or none if there is no secret.
    package let ciphers: FrameCiphers
    /// The number of the first frame in each direction. Only tests change it, to start close to a key rotation.
    package var firstFrame: UInt64 = 0
    /// The accepted secrets. There is at least one, and the first is used for dialling.
    let candidates: [Candidate]
    let isInsecure: Bool

    /// The secret with which this peer dials.
    var dialCandidate: Candidate { candidates[0] }

    /// A secret, together with the identifiers by which a hello refers to that secret.
    struct Candidate: Sendable {
        let secret: ClusterSecret
        let keyID: UInt64
        let clusterTag: UInt64

        init(_ secret: ClusterSecret, cluster: String) {
            self.secret = secret
            keyID = secret.tag("key id")
            clusterTag = secret.tag("cluster", name: cluster)
        }
    }

    /// - Parameters:
    ///   - cluster: The cluster name, 1...128 bytes of UTF-8.
    ///   - me: This peer's ID, which must not be ``PeerID/none``.
    /// - Throws: ``SecurityConfigurationError`` if either is invalid.
    package init(
        cluster: String,
        security: HandshakeSecurity,
        me: PeerID,
        role: PeerRole = .peer,
        versions: ClosedRange<UInt16> = MemberRecord.supportedVersions,
        ciphers: FrameCiphers = .aes256GCM
    ) throws(SecurityConfigurationError) {
        try Cryptography.check()
        guard (1...Self.clusterBytesMax).contains(cluster.utf8.count) else {
            throw SecurityConfigurationError(
                message: "cluster: the name has \(cluster.utf8.count) bytes; it must have 1...\(Self.clusterBytesMax)"
            )
        }
        guard me != .none else {
            throw SecurityConfigurationError(message: "peer id: zero is reserved for \"no peer\"")
        }

        self.cluster = cluster
        self.me = me
        self.role = role
        self.versions = versions
        switch security {
        case .insecure:
            isInsecure = true
            // Without a secret there are no keys to encrypt with.
            self.ciphers = []
            candidates = [Candidate(.empty, cluster: cluster)]
        case .sharedSecret(let ring):
            isInsecure = false
            self.ciphers = ciphers
            let secrets = [ring.current] + ring.accepting
            candidates = secrets.map { Candidate($0, cluster: cluster) }
        }
    }
}
