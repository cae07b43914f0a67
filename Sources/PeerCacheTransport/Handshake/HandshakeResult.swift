package import PeerCacheCore

/// The result of a successful handshake, from which the channel handler sets up the connection.
package struct HandshakeResult: Sendable {
    /// The remote peer's ID. It is authenticated unless the handshake was insecure. It equals the local peer's ID if this process dialled
    /// itself, or if the remote process runs on a clone of this machine.
    package let peer: PeerID
    package let role: PeerRole
    package let version: UInt16
    /// `nil` after an insecure handshake. Anyone could compute the keys of such a handshake, so they must not be used by mistake.
    package let frameKeys: FrameKeys?
    /// The number of the first frame in each direction.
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
        let outboundEpoch = FrameEpoch(secret: outbound, cluster: frameKeys.cluster, encrypts: true)
        let inboundEpoch = FrameEpoch(secret: inbound, cluster: frameKeys.cluster, encrypts: false)
        return (FrameSealer(outboundEpoch, number: firstFrame), FrameOpener(inboundEpoch, number: firstFrame))
    }
}
