/// How peers authenticate each other in the handshake.
package enum HandshakeSecurity: Sendable {
    /// No authentication. The secret is empty, X25519 is skipped and the MACs are zero. Used on loopback, in tests and inside mutual TLS.
    case insecure
    case sharedSecret(KeyRing)
}
