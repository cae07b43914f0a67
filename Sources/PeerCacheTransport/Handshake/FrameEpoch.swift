internal import PeerCacheCore

/// Holds the key for 65,536 consecutive frames in one direction, and the secret for deriving the next key. See handshake.md, "Frames".
///
/// `FrameSealer` and `FrameOpener` rotate keys based on the frame number alone. Earlier keys cannot be derived from later ones.
final class FrameEpoch: Sendable, Redacted {
    static let frameCount: UInt64 = 1 << 16

    let firstNumber: UInt64
    /// The cipher is reused, because key setup takes several times as long as encrypting a small frame. It needs its own lock, because
    /// several threads may encrypt frames at once, outside the connection's lock.
    private let cipher: Lock<AESGCM>
    private let secret: SecretBytes
    private let cluster: String
    private let encrypts: Bool

    init(secret: SecretBytes, cluster: String, encrypts: Bool, firstNumber: UInt64 = 0) {
        self.secret = secret
        self.cluster = cluster
        self.encrypts = encrypts
        self.firstNumber = firstNumber
        cipher = Lock(AESGCM(key: secret.expand(keyInfo("key", cluster)), encrypts: encrypts))
    }

    /// Returns the epoch that contains frame `number`, which must not be an earlier epoch. O(1) if it is this epoch or the next.
    func reaching(_ number: UInt64) -> FrameEpoch {
        var epoch = self
        while number &- epoch.firstNumber >= Self.frameCount {
            epoch = FrameEpoch(
                secret: epoch.secret.expand(keyInfo("next", cluster)),
                cluster: cluster,
                encrypts: encrypts,
                firstNumber: epoch.firstNumber &+ Self.frameCount
            )
        }
        return epoch
    }

    /// Writes a frame's length, ciphertext and tag.
    /// - Parameter frame: The destination. To encrypt in place, the payload may already be at offset 4.
    func seal(_ payload: UnsafeRawBufferPointer, number: UInt64, to frame: UnsafeMutableRawPointer) {
        frame.storeBytes(of: UInt32(truncatingIfNeeded: payload.count + AESGCM.tagBytes).bigEndian, as: UInt32.self)
        let length = UnsafeRawBufferPointer(start: frame, count: 4)
        withNonce(number) { nonce in cipher.withLock { $0.seal(payload, nonce: nonce, authenticating: length, to: frame + 4) } }
    }

    /// Decrypts the ciphertext and tag that follow a frame's length field.
    /// - Returns: `false` if the frame was modified or was encrypted with a different number. `payload` must not be used in that case.
    func open(_ sealed: UnsafeRawBufferPointer, number: UInt64, to payload: UnsafeMutableRawPointer) -> Bool {
        withUnsafeBytes(of: UInt32(truncatingIfNeeded: sealed.count).bigEndian) { length in
            withNonce(number) { nonce in cipher.withLock { $0.open(sealed, nonce: nonce, authenticating: length, to: payload) } }
        }
    }

    /// Calls `body` with the nonce, which is four zero bytes followed by the frame number.
    private func withNonce<Result>(_ number: UInt64, _ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        withUnsafeBytes(of: (UInt64(0), number.bigEndian)) { body(UnsafeRawBufferPointer(rebasing: $0[4...])) }
    }
}
