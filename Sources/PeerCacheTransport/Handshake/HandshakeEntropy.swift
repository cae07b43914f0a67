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
