internal import PeerCacheCore

/// The second handshake message, which the listener sends. It has 128 bytes, and its integers are big-endian.
///
/// The first byte is the status. If the hello was rejected, the status is a ``HandshakeRefusal`` and all other bytes are zero. Otherwise
/// the status is 1, and these fields follow: version (2 bytes), cipher (1), zeros (4), key ID (8), nonce (32), X25519 public key (32), the
/// listener's ID (16) and MAC (32). The MAC is zero if there is no secret.
struct AnswerMessage: Sendable {
    /// The offset of each field.
    private enum Offset {
        static let status = 0
        static let version = 1
        static let cipher = 3
        static let keyID = 8
        static let nonce = 16
        static let publicKey = 48
        static let id = 80
        static let mac = 96
    }

    /// The status of an answer that accepts the hello.
    static let accepted: UInt8 = 1
    private static let reservedBytes: [UInt8] = [0, 0, 0, 0]

    private(set) var bytes: [UInt8]

    init?(_ bytes: [UInt8]) {
        guard bytes.count == HandshakeSize.answer else { return nil }
        self.bytes = bytes
    }

    init(refusal: HandshakeRefusal) {
        bytes = [UInt8](repeating: 0, count: HandshakeSize.answer)
        bytes[Offset.status] = refusal.rawValue
    }

    /// Creates an answer that accepts the hello. Its MAC is initially zero.
    init(version: UInt16, cipher: FrameCiphers, keyID: UInt64, nonce: [UInt8], publicKey: [UInt8], id: PeerID) {
        var bytes = [Self.accepted]
        bytes.reserveCapacity(HandshakeSize.answer)
        bytes.append(bigEndian: version)
        bytes.append(cipher.rawValue)
        bytes += Self.reservedBytes
        bytes.append(bigEndian: keyID)
        bytes += nonce
        bytes += publicKey
        bytes.append(id)
        assert(bytes.count == Offset.mac)
        bytes += [UInt8](repeating: 0, count: HandshakeSize.answer - Offset.mac)
        self.bytes = bytes
    }

    var status: UInt8 { bytes[Offset.status] }
    var version: UInt16 { bytes.bigEndian(at: Offset.version) }
    var cipher: FrameCiphers { FrameCiphers(rawValue: bytes[Offset.cipher]) }
    var keyID: UInt64 { bytes.bigEndian(at: Offset.keyID) }
    var nonce: ArraySlice<UInt8> { bytes[Offset.nonce..<Offset.publicKey] }
    var publicKey: ArraySlice<UInt8> { bytes[Offset.publicKey..<Offset.id] }
    var id: PeerID { bytes.peerID(at: Offset.id) }
    var beforeMAC: ArraySlice<UInt8> { bytes[..<Offset.mac] }

    /// 32 bytes.
    var mac: ArraySlice<UInt8> {
        get { bytes[Offset.mac...] }
        set { bytes.replaceSubrange(Offset.mac..., with: newValue) }
    }
}
