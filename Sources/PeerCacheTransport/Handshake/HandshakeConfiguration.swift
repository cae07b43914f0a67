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

    /// A secret, together with the identifiers by which a hello refers to that secret.
    struct Candidate: Sendable {
        let secret: ClusterSecret
        let keyID: UInt64
        let clusterTag: UInt64

        init(_ secret: ClusterSecret, cluster: String) {
            self.secret = secret
            keyID = secret.tag("key id")
            clusterTag = secret.tag("cluster", cluster)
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
        guard 1...Self.clusterBytesMax ~= cluster.utf8.count else {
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
            candidates = ([ring.current] + ring.accepting).map { Candidate($0, cluster: cluster) }
        }
    }
}

/// The nonce and the ephemeral key that one side uses in a handshake. They must never be reused.
package struct HandshakeEntropy: Sendable, Redacted {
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
        nonce = Self.randomBytes(from: &generator).withUnsafeBytes { Array($0) }
        privateKey = withKey ? Self.randomBytes(from: &generator) : nil
        // To get an X25519 public key, run the key agreement on the private key and the curve's base point (RFC 7748, section 6.1).
        let publicKey = privateKey.flatMap { Cryptography.x25519($0, [9] + [UInt8](repeating: 0, count: 31)) }
        self.publicKey = publicKey?.withUnsafeBytes { Array($0) } ?? [UInt8](repeating: 0, count: 32)
    }

    private static func randomBytes(from generator: inout some RandomNumberGenerator) -> SecretBytes {
        SecretBytes(count: 32) { bytes in
            for offset in stride(from: 0, to: 32, by: 8) {
                bytes.storeBytes(of: (generator.next() as UInt64).bigEndian, toByteOffset: offset, as: UInt64.self)
            }
        }
    }
}

/// The result of a successful handshake, from which the channel handler sets up the connection.
package struct HandshakeResult: Sendable {
    /// The remote peer's ID. It is authenticated unless the handshake was insecure. It equals the local peer's ID if this process dialled
    /// itself, or if the remote process runs on a clone of this machine.
    package let peer: PeerID
    package let role: PeerRole
    package let version: UInt16
    /// `nil` after an insecure handshake. Anyone could compute the keys of such a handshake, so they must not be used by mistake.
    package let frameKeys: FrameKeys?
    let firstFrame: UInt64
}

/// The initial 256-bit secret for each direction of a connection. The frame keys are derived from these secrets.
package struct FrameKeys: Sendable, Redacted {
    package let dialerToListener: SecretBytes
    package let listenerToDialer: SecretBytes
    let cluster: String
}

extension HandshakeResult {
    /// Returns the objects that encrypt outbound frames and decrypt inbound frames, or `nil` if there is no secret. Call this only once,
    /// because a second sealer would reuse frame numbers, which are the nonces.
    package func frameCipher(isDialer: Bool) -> (sealer: FrameSealer, opener: FrameOpener)? {
        guard let frameKeys else { return nil }
        let outbound = isDialer ? frameKeys.dialerToListener : frameKeys.listenerToDialer
        let inbound = isDialer ? frameKeys.listenerToDialer : frameKeys.dialerToListener
        return (
            FrameSealer(FrameEpoch(secret: outbound, cluster: frameKeys.cluster, encrypts: true), number: firstFrame),
            FrameOpener(FrameEpoch(secret: inbound, cluster: frameKeys.cluster, encrypts: false), number: firstFrame)
        )
    }
}

/// The reason why a handshake failed. The connection is closed without sending any details to the other side.
package enum HandshakeError: Error, Hashable, Sendable {
    /// The listener rejected the hello. The reason is unauthenticated, so an attacker on the network can forge it.
    case refused(HandshakeRefusal)
    /// A message has the wrong size or magic, or an invalid field.
    case malformed
    /// The MAC is wrong, because the secrets differ or a message was modified, replayed or redirected.
    case wrongProof
    /// The X25519 key makes the shared secret zero.
    case lowOrderPoint
    /// A message arrived in the wrong state.
    case outOfOrder
}
