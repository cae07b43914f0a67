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
