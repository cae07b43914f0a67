package import PeerCacheCore

/// The dialer's side of the three-message handshake. The dialer sends ``hello``, reads the listener's answer, and sends a finish message.
/// It may send frames immediately after that.
package struct DialerHandshake: Sendable {
    /// The 128 bytes to send first.
    package var hello: [UInt8] { message.bytes }

    private let configuration: HandshakeConfiguration
    private let message: HelloMessage
    private let entropy: HandshakeEntropy
    private var isEnded = false

    /// - Parameters:
    ///   - expecting: The peer that should be at this address, or `nil` for any. Reaching a different peer is not an error.
    ///   - entropy: The source of randomness. Tests pass their own.
    package init(
        _ configuration: HandshakeConfiguration,
        expecting: PeerID?,
        entropy source: HandshakeEntropy.Source = HandshakeEntropy.system
    ) {
        self.configuration = configuration
        let candidate = configuration.dialCandidate
        entropy = source(!configuration.isInsecure)
        message = HelloMessage(
            versions: configuration.versions,
            role: configuration.role,
            ciphers: configuration.ciphers,
            keyID: candidate.keyID,
            clusterTag: candidate.clusterTag,
            nonce: entropy.nonce,
            publicKey: entropy.publicKey,
            id: configuration.me,
            expected: expecting ?? .none
        )
    }

    /// Verifies the listener's answer. A second call throws `.outOfOrder`, regardless of the first call's result.
    /// - Parameter bytes: The 128 bytes received.
    /// - Returns: The 32 bytes to send, and the result that identifies the listener.
    /// - Throws: ``HandshakeError``, after which the caller must close the connection without sending anything.
    /// - Complexity: One X25519 agreement and seven HMACs. It does not block.
    package mutating func handle(answer bytes: [UInt8]) throws(HandshakeError) -> (finish: [UInt8], result: HandshakeResult) {
        guard !isEnded else { throw .outOfOrder }
        isEnded = true
        guard let answer = AnswerMessage(bytes) else { throw .malformed }
        try validate(answer)

        let proof = try authenticate(answer)
        let result = HandshakeResult(
            peer: answer.id,
            role: .peer,
            version: answer.version,
            frameKeys: proof.keys,
            firstFrame: configuration.firstFrame
        )
        return (proof.finish, result)
    }

    /// Checks that the listener accepted the hello, and that its choices are among those that the hello offered.
    private func validate(_ answer: AnswerMessage) throws(HandshakeError) {
        if let refusal = HandshakeRefusal(rawValue: answer.status) {
            throw .refused(refusal)
        }
        guard answer.status == AnswerMessage.accepted, answer.id != .none else { throw .malformed }
        guard answer.keyID == configuration.dialCandidate.keyID else { throw .malformed }
        guard configuration.versions.contains(answer.version) else { throw .malformed }
        guard answer.cipher == configuration.ciphers.intersection(.aes256GCM) else { throw .malformed }
    }

    /// Verifies the listener's MAC. Returns the finish message, and the frame keys unless the handshake is insecure.
    private func authenticate(_ answer: AnswerMessage) throws(HandshakeError) -> (finish: [UInt8], keys: FrameKeys?) {
        guard !configuration.isInsecure else {
            guard answer.mac.isZero, answer.publicKey.isZero else { throw .wrongProof }
            return ([UInt8](repeating: 0, count: HandshakeSize.finish), nil)
        }
        guard let privateKey = entropy.privateKey else { throw .malformed }
        let schedule = try HandshakeSchedule(
            secret: configuration.dialCandidate.secret,
            cluster: configuration.cluster,
            hello: message,
            answer: answer,
            privateKey: privateKey,
            publicKey: answer.publicKey
        )
        guard schedule.isListenerMAC(answer.mac) else { throw .wrongProof }
        return (schedule.dialerMAC(after: answer.mac), schedule.frameKeys())
    }
}
