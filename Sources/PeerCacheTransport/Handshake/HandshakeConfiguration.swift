package import PeerCacheCore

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
        versions: ClosedRange<UInt16> = 1...1,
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

/// The nonce and the ephemeral key that one side uses in a handshake. They must never be reused.
package struct HandshakeEntropy: Sendable, Redacted {
    /// The size of a nonce and of each X25519 key.
    private static let byteCount = 32
    /// The base point of Curve25519, which is the number 9 in little-endian order (RFC 7748, section 4.1).
    private static let basePoint: [UInt8] = [9] + [UInt8](repeating: 0, count: byteCount - 1)
    private static let zeroKey = [UInt8](repeating: 0, count: byteCount)

    /// 32 bytes.
    let nonce: [UInt8]
    /// 32 bytes, or `nil` if there is no secret.
    let privateKey: SecretBytes?
    /// 32 bytes, which are all zero if there is no private key.
    let publicKey: [UInt8]

    /// Generates the entropy for a handshake, including an X25519 key if `withKey` is set. It is called only when the result is needed.
    package typealias Source = @Sendable (_ withKey: Bool) -> HandshakeEntropy

    package static let system: Source = { withKey in
        var generator = SystemRandomNumberGenerator()
        return HandshakeEntropy(using: &generator, withKey: withKey)
    }

    /// Takes the random bytes from the given generator, so that tests can be reproducible.
    package init(using generator: inout some RandomNumberGenerator, withKey: Bool) {
        nonce = Self.randomBytes(from: &generator).copyBytes()
        guard withKey else {
            privateKey = nil
            publicKey = Self.zeroKey
            return
        }

        let privateKey = Self.randomBytes(from: &generator)
        // To get an X25519 public key, run the key agreement on the private key and the curve's base point (RFC 7748, section 6.1).
        let publicKey = Cryptography.x25519(privateKey, Self.basePoint)
        self.privateKey = privateKey
        self.publicKey = publicKey?.copyBytes() ?? Self.zeroKey
    }

    private static func randomBytes(from generator: inout some RandomNumberGenerator) -> SecretBytes {
        SecretBytes(count: byteCount) { bytes in
            for offset in stride(from: 0, to: byteCount, by: MemoryLayout<UInt64>.size) {
                let word: UInt64 = generator.next()
                bytes.storeBytes(of: word.bigEndian, toByteOffset: offset, as: UInt64.self)
            }
        }
    }
}
