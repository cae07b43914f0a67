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

/// A peer's secrets. The peer dials with `current` and accepts connections that use any of its secrets. Several secrets are needed only
/// during a rotation. First all peers accept the new secret, then they make it current, and finally they drop the old secret.
package struct KeyRing: Sendable, Redacted {
    package static let acceptingMax = 3
    package let current: ClusterSecret
    package let accepting: [ClusterSecret]

    /// - Parameter accepting: Up to three secrets, in any order. They may include `current`, but do not have to.
    /// - Throws: ``SecurityConfigurationError`` if there are more than three.
    package init(current: ClusterSecret, accepting: [ClusterSecret] = []) throws(SecurityConfigurationError) {
        guard accepting.count <= Self.acceptingMax else {
            throw SecurityConfigurationError(
                message:
                    "security: \(accepting.count) secrets are accepted in addition to the current one; the limit is \(Self.acceptingMax)"
            )
        }
        self.current = current
        self.accepting = accepting
    }
}

/// How peers authenticate each other in the handshake.
package enum HandshakeSecurity: Sendable {
    /// No authentication. The secret is empty, X25519 is skipped and the MACs are zero. Used on loopback, in tests and inside mutual TLS.
    case insecure
    case sharedSecret(KeyRing)
}

/// Builds the HKDF info from "peercache/1", the label, the name and `suffix`. The label and the name are each prefixed with their 4-byte
/// big-endian length, so that ("a", "bc") and ("ab", "c") give different keys.
func keyInfo(label: String, name: String, suffix: some Sequence<UInt8> = EmptyCollection()) -> [UInt8] {
    var info = Array("peercache/1".utf8)
    for part in [label, name] {
        info.append(bigEndian: UInt32(truncatingIfNeeded: part.utf8.count))
        info += part.utf8
    }
    info += suffix
    return info
}
