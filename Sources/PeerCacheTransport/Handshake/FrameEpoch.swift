internal import PeerCacheCore

/// Holds the key for 65,536 consecutive frames in one direction, and the secret for deriving the next key. See handshake.md, "Frames".
///
/// `FrameSealer` and `FrameOpener` rotate keys based on the frame number alone. Earlier keys cannot be derived from later ones.
final class FrameEpoch: Sendable, Redacted {
    static let frameCount: UInt64 = 1 << 16
    /// The size of the big-endian length that precedes a frame's ciphertext.
    private static var lengthBytes: Int { MemoryLayout<UInt32>.size }
    private static var nonceBytes: Int { 12 }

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
        let key = secret.expand(keyInfo(label: "key", name: cluster))
        cipher = Lock(AESGCM(key: key, encrypts: encrypts))
    }

    /// Returns the epoch that contains frame `number`, which must not be an earlier epoch. O(1) if it is this epoch or the next.
    func reaching(_ number: UInt64) -> FrameEpoch {
        var epoch = self
        while number &- epoch.firstNumber >= Self.frameCount {
            epoch = epoch.next()
        }
        return epoch
    }

    private func next() -> FrameEpoch {
        let nextSecret = secret.expand(keyInfo(label: "next", name: cluster))
        return FrameEpoch(secret: nextSecret, cluster: cluster, encrypts: encrypts, firstNumber: firstNumber &+ Self.frameCount)
    }

    /// Writes a frame's length, ciphertext and tag.
    /// - Parameter frame: The destination. To encrypt in place, the payload may already be at offset 4.
    func seal(_ payload: UnsafeRawBufferPointer, number: UInt64, to frame: UnsafeMutableRawPointer) {
        let sealedLength = UInt32(truncatingIfNeeded: payload.count + AESGCM.tagBytes)
        frame.storeBytes(of: sealedLength.bigEndian, as: UInt32.self)
        let header = UnsafeRawBufferPointer(start: frame, count: Self.lengthBytes)
        withNonce(number) { nonce in
            cipher.withLock { $0.seal(payload, nonce: nonce, authenticating: header, to: frame + Self.lengthBytes) }
        }
    }

    /// Decrypts the ciphertext and tag that follow a frame's length field.
    /// - Returns: `false` if the frame was modified or was encrypted with a different number. `payload` must not be used in that case.
    func open(_ sealed: UnsafeRawBufferPointer, number: UInt64, to payload: UnsafeMutableRawPointer) -> Bool {
        let sealedLength = UInt32(truncatingIfNeeded: sealed.count)
        return withUnsafeBytes(of: sealedLength.bigEndian) { header in
            withNonce(number) { nonce in
                cipher.withLock { $0.open(sealed, nonce: nonce, authenticating: header, to: payload) }
            }
        }
    }

    /// Calls `body` with the nonce, which is four zero bytes followed by the frame number.
    private func withNonce<Result>(_ number: UInt64, _ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        // Two words have no padding between them, so the nonce is their last 12 bytes.
        let words = (UInt64(0), number.bigEndian)
        return withUnsafeBytes(of: words) { bytes in
            let nonceStart = bytes.count - Self.nonceBytes
            return body(UnsafeRawBufferPointer(rebasing: bytes[nonceStart...]))
        }
    }
}
