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
