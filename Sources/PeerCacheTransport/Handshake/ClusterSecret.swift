/// The secret with which the peers of a cluster authenticate each other. Its bytes never appear in descriptions.
///
/// Use 32 random bytes rather than a password, because a recorded handshake allows offline guessing.
package struct ClusterSecret: Sendable, Redacted {
    package static let byteCountMin = 16
    let key: SecretBytes

    /// - Throws: ``SecurityConfigurationError`` if there are fewer than 16 bytes.
    package init(_ bytes: [UInt8]) throws(SecurityConfigurationError) {
        guard bytes.count >= Self.byteCountMin else {
            throw SecurityConfigurationError(
                message:
                    "security: the shared secret has \(bytes.count) bytes; it needs at least \(Self.byteCountMin), ideally 32 random bytes"
            )
        }
        key = SecretBytes(bytes)
    }

    /// Uses the text's UTF-8 bytes as the secret.
    /// - Throws: If the text is too short or begins or ends with whitespace. Other peers might have trimmed that whitespace.
    package init(_ text: String) throws(SecurityConfigurationError) {
        guard text.first?.isWhitespace != true, text.last?.isWhitespace != true else {
            throw SecurityConfigurationError(
                message: "security: the shared secret begins or ends with white space or a newline, as is common in files; trim it"
            )
        }
        try self.init(Array(text.utf8))
    }

    /// Wraps a key that was derived with HKDF.
    init(derived key: SecretBytes) {
        self.key = key
    }

    /// The placeholder for when no secret is configured. Everything derived from it is public.
    static let empty = ClusterSecret(derived: SecretBytes([]))

    /// Derives a key with unsalted HKDF-SHA256. O(bytes).
    func derive(_ label: String, name: String = "", byteCount: Int) -> SecretBytes {
        let emptySalt = SecretBytes([])
        let pseudoRandomKey = emptySalt.authenticate(key)
        return pseudoRandomKey.expand(keyInfo(label: label, name: name), byteCount: byteCount)
    }

    /// Derives an 8-byte identifier from the secret and the optional `name`. The identifier is safe to send unencrypted.
    func tag(_ label: String, name: String = "") -> UInt64 {
        let bytes = derive(label, name: name, byteCount: MemoryLayout<UInt64>.size).copyBytes()
        return bytes.bigEndian(at: 0)
    }
}
