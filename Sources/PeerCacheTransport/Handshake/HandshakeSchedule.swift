/// Derives a handshake's keys and MACs. The two sides get the same results only if they saw the same messages.
///
/// ```
/// transcript      = SHA-256(hello ‖ answer without its MAC)
/// pseudoRandomKey = HKDF-Extract(salt: hello's nonce ‖ answer's nonce, secret ‖ X25519 shared secret)
/// key(label)      = HKDF-Expand(pseudoRandomKey, info(label, cluster) ‖ transcript)
/// ```
/// The transcript covers both messages. Every key changes if an attacker downgrades the version, alters the expected ID or replaces a
/// message.
struct HandshakeSchedule: Sendable, Redacted {
    private let transcript: [UInt8]
    private let pseudoRandomKey: SecretBytes
    private let cluster: String

    /// - Parameter answer: The listener's answer. Its MAC is ignored.
    /// - Throws: `.lowOrderPoint` if the public key is unusable.
    init(
        secret: ClusterSecret,
        cluster: String,
        hello: HelloMessage,
        answer: AnswerMessage,
        privateKey: SecretBytes,
        publicKey: ArraySlice<UInt8>
    ) throws(HandshakeError) {
        guard let shared = Cryptography.x25519(privateKey, publicKey) else { throw .lowOrderPoint }
        transcript = Cryptography.sha256(hello.bytes + answer.beforeMAC)
        let salt = SecretBytes(hello.nonce + answer.nonce)
        pseudoRandomKey = salt.authenticate(secret.key, shared)
        self.cluster = cluster
    }

    private func key(_ label: String) -> SecretBytes {
        pseudoRandomKey.expand(keyInfo(label: label, name: cluster, suffix: transcript))
    }

    private func expectedListenerMAC() -> SecretBytes {
        key("listener").authenticate(SecretBytes(transcript))
    }

    private func expectedDialerMAC(after listenerMAC: ArraySlice<UInt8>) -> SecretBytes {
        key("dialer").authenticate(SecretBytes(transcript), SecretBytes(listenerMAC))
    }

    func listenerMAC() -> [UInt8] {
        expectedListenerMAC().copyBytes()
    }

    func dialerMAC(after listenerMAC: ArraySlice<UInt8>) -> [UInt8] {
        expectedDialerMAC(after: listenerMAC).copyBytes()
    }

    /// Verifies the listener's MAC in constant time.
    func isListenerMAC(_ mac: ArraySlice<UInt8>) -> Bool {
        mac.isEqual(inConstantTime: expectedListenerMAC())
    }

    /// Verifies the dialer's MAC in constant time.
    func isDialerMAC(_ mac: [UInt8], after listenerMAC: ArraySlice<UInt8>) -> Bool {
        mac.isEqual(inConstantTime: expectedDialerMAC(after: listenerMAC))
    }

    func frameKeys() -> FrameKeys {
        FrameKeys(dialerToListener: key("d→l"), listenerToDialer: key("l→d"), cluster: cluster)
    }
}
