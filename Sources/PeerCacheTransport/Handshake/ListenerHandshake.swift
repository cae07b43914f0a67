internal import PeerCacheCore

/// The action that the channel handler must take in response to a hello.
package enum ListenerStep: Sendable, Hashable {
    /// Send these 128 bytes and wait for the dialer's finish message.
    case answer([UInt8])
    /// Send these 128 bytes and close.
    case refuse([UInt8], HandshakeRefusal)
    /// Close without sending anything.
    case close(HandshakeError)
}

/// The listener's side of the three-message handshake. The listener reads the dialer's hello, sends an answer, and reads the dialer's
/// finish message. The caller must not parse any other input until the finish message has been verified.
package struct ListenerHandshake: Sendable {
    private let configuration: HandshakeConfiguration
    private let entropy: HandshakeEntropy.Source
    private var state = State.waitingForHello

    private enum State: Sendable {
        case waitingForHello
        /// `schedule` is `nil` in an insecure handshake.
        case waitingForFinish(HandshakeSchedule?, mac: ArraySlice<UInt8>, HandshakeResult)
        case ended
    }

    /// - Parameter entropy: The source of randomness. Tests pass their own. It is called only if the hello passes ``refusal(of:)``.
    package init(_ configuration: HandshakeConfiguration, entropy: @escaping HandshakeEntropy.Source = HandshakeEntropy.system) {
        self.configuration = configuration
        self.entropy = entropy
    }

    /// Whether answering requires a key agreement. The caller must rate-limit key agreements.
    package var needsKeyAgreement: Bool { !configuration.isInsecure }

    /// Runs the cheap checks, which need no X25519 work. Returns the rejection, or `nil` if the hello passes. Call this before consulting
    /// the rate limiter, so that clients without a valid key ID cannot use up the allowed key agreements.
    /// - Complexity: A few comparisons. It allocates only for a rejection.
    package func refusal(of bytes: [UInt8]) -> ListenerStep? {
        do {
            _ = try validate(bytes)
            return nil
        } catch {
            return Self.rejection(for: error)
        }
    }

    /// Answers a hello. A second call returns `.close`.
    /// - Parameter bytes: The 128 bytes received.
    /// - Complexity: Two X25519 operations and six HMACs. A rejected hello costs only the checks in ``refusal(of:)``.
    package mutating func handle(hello bytes: [UInt8]) -> ListenerStep {
        let previousState = state
        state = .ended
        guard case .waitingForHello = previousState else {
            return .close(.outOfOrder)
        }
        do {
            let hello = try validate(bytes)
            let answerBytes = try answer(hello)
            return .answer(answerBytes)
        } catch {
            return Self.rejection(for: error)
        }
    }

    private static func rejection(for error: HandshakeError) -> ListenerStep {
        if case .refused(let reason) = error {
            .refuse(AnswerMessage(refusal: reason).bytes, reason)
        } else {
            .close(error)
        }
    }

    /// Verifies the dialer's MAC. A second call throws `.outOfOrder`.
    /// - Parameter bytes: The 32 bytes received.
    /// - Throws: ``HandshakeError``, after which the caller must close the connection without sending anything.
    package mutating func handle(finish bytes: [UInt8]) throws(HandshakeError) -> HandshakeResult {
        let previousState = state
        state = .ended
        guard case .waitingForFinish(let schedule, let mac, let result) = previousState else { throw .outOfOrder }
        guard bytes.count == HandshakeSize.finish else { throw .malformed }
        let isAuthentic =
            if let schedule {
                schedule.isDialerMAC(bytes, after: mac)
            } else {
                bytes.isZero
            }
        guard isAuthentic else { throw .wrongProof }
        return result
    }

    /// A hello that has passed the cheap checks.
    private struct ValidatedHello {
        let hello: HelloMessage
        let candidate: HandshakeConfiguration.Candidate
        let role: PeerRole
        let version: UInt16
        let cipher: FrameCiphers
    }

    private func validate(_ bytes: [UInt8]) throws(HandshakeError) -> ValidatedHello {
        guard let hello = HelloMessage(bytes) else { throw .malformed }

        // Check the key ID first, so that a client without the secret learns nothing else. Key IDs are public, so timing does not matter.
        guard let candidate = configuration.candidates.first(where: { $0.keyID == hello.keyID }) else { throw .refused(.secret) }
        guard candidate.clusterTag == hello.clusterTag else { throw .refused(.cluster) }

        let lowestVersion = max(hello.versionLow, configuration.versions.lowerBound)
        let highestVersion = min(hello.versionHigh, configuration.versions.upperBound)
        guard lowestVersion <= highestVersion, hello.versionLow <= hello.versionHigh else { throw .refused(.version) }
        guard hello.id != .none, let role = hello.role else { throw .malformed }

        let cipher = configuration.ciphers.intersection(hello.ciphers).intersection(.aes256GCM)
        guard configuration.isInsecure || !cipher.isEmpty else { throw .refused(.version) }
        return ValidatedHello(hello: hello, candidate: candidate, role: role, version: highestVersion, cipher: cipher)
    }

    /// Performs the key agreement, and returns the answer to send.
    private mutating func answer(_ validated: ValidatedHello) throws(HandshakeError) -> [UInt8] {
        let hello = validated.hello
        let localEntropy = entropy(!configuration.isInsecure)
        var answer = AnswerMessage(
            version: validated.version,
            cipher: validated.cipher,
            keyID: validated.candidate.keyID,
            nonce: localEntropy.nonce,
            publicKey: localEntropy.publicKey,
            id: configuration.me
        )

        var schedule: HandshakeSchedule?
        if configuration.isInsecure {
            guard hello.publicKey.isZero else { throw .malformed }
        } else {
            guard let privateKey = localEntropy.privateKey else { throw .malformed }
            let keySchedule = try HandshakeSchedule(
                secret: validated.candidate.secret,
                cluster: configuration.cluster,
                hello: hello,
                answer: answer,
                privateKey: privateKey,
                publicKey: hello.publicKey
            )
            answer.mac = keySchedule.listenerMAC()[...]
            schedule = keySchedule
        }

        let result = HandshakeResult(
            peer: hello.id,
            role: validated.role,
            version: validated.version,
            frameKeys: schedule?.frameKeys(),
            firstFrame: configuration.firstFrame
        )
        state = .waitingForFinish(schedule, mac: answer.mac, result)
        return answer.bytes
    }
}
