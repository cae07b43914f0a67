internal import PeerCacheCore

/// The sizes of the three handshake messages, in bytes. Each side reads exactly this much, because any further bytes belong to frames.
package enum HandshakeSize {
    package static let hello = 128
    package static let answer = 128
    package static let finish = 32
}

/// The role that a process declares in the handshake, which determines the messages that it may send.
package enum PeerRole: UInt8, Sendable, Hashable {
    /// A member, which holds slots and takes part in gossip.
    case peer = 1
    /// A client that reads, writes and removes values. It holds no slots and is not in the member table.
    case observer = 2
}

/// A bit set of frame encryption algorithms. The hello lists those that the dialer supports, and the answer selects at most one.
package struct FrameCiphers: OptionSet, Sendable, Hashable {
    package var rawValue: UInt8

    package init(rawValue: UInt8) {
        self.rawValue = rawValue
    }

    package static let aes256GCM = FrameCiphers(rawValue: 1)
}

/// The reason why a hello was rejected. It is unauthenticated and can be forged, so nothing important may depend on it.
package enum HandshakeRefusal: UInt8, Sendable, Hashable {
    /// The listener does not know the key ID.
    case secret = 2
    case cluster = 3
    /// The two sides have no version in common, or no cipher in common.
    case version = 4
    // The value 5 is reserved, because older protocol versions use it.
    /// The listener requires TLS, but the dialer does not use it.
    case encryption = 6
    /// The listener accepts none of the names in the dialer's certificate.
    case certificate = 7
}

/// The first handshake message, which the dialer sends. It has 128 bytes, and its integers are big-endian. The fields are, in order:
///
/// - Magic (8 bytes), lowest version (2), highest version (2), role (1) and offered ciphers (1).
/// - Two zero bytes, which are reserved for later versions. They are authenticated but otherwise ignored.
/// - Key ID (8), cluster tag (8), nonce (32) and X25519 public key (32).
/// - The dialer's ID (16), and the ID that it expects the listener to have (16, or zero for any).
struct HelloMessage: Sendable {
    static let magic: [UInt8] = Array("PCACHE/1".utf8)
    let bytes: [UInt8]

    init?(_ bytes: [UInt8]) {
        guard bytes.count == HandshakeSize.hello, bytes[..<8] == Self.magic[...] else { return nil }
        self.bytes = bytes
    }

    /// - Parameters:
    ///   - nonce: 32 bytes.
    ///   - publicKey: 32 bytes, which are all zero if there is no secret.
    init(
        versions: ClosedRange<UInt16>,
        role: PeerRole,
        ciphers: FrameCiphers,
        keyID: UInt64,
        clusterTag: UInt64,
        nonce: [UInt8],
        publicKey: [UInt8],
        id: PeerID,
        expected: PeerID
    ) {
        var bytes = Self.magic
        bytes.reserveCapacity(HandshakeSize.hello)
        bytes.append(bigEndian: versions.lowerBound)
        bytes.append(bigEndian: versions.upperBound)
        bytes += [role.rawValue, ciphers.rawValue, 0, 0]
        bytes.append(bigEndian: keyID)
        bytes.append(bigEndian: clusterTag)
        bytes += nonce
        bytes += publicKey
        bytes.append(id)
        bytes.append(expected)
        assert(bytes.count == HandshakeSize.hello)
        self.bytes = bytes
    }

    var versionLow: UInt16 { bytes.bigEndian(at: 8) }
    var versionHigh: UInt16 { bytes.bigEndian(at: 10) }
    /// `nil` if the role is unknown, as it may be if the dialer runs a later version.
    var role: PeerRole? { PeerRole(rawValue: bytes[12]) }
    var ciphers: FrameCiphers { FrameCiphers(rawValue: bytes[13]) }
    var keyID: UInt64 { bytes.bigEndian(at: 16) }
    var clusterTag: UInt64 { bytes.bigEndian(at: 24) }
    var nonce: ArraySlice<UInt8> { bytes[32..<64] }
    var publicKey: ArraySlice<UInt8> { bytes[64..<96] }
    var id: PeerID { bytes.peerID(at: 96) }
}

/// The second handshake message, which the listener sends. It has 128 bytes, and its integers are big-endian.
///
/// The first byte is the status. If the hello was rejected, the status is a ``HandshakeRefusal`` and all other bytes are zero. Otherwise
/// the status is 1, and these fields follow: version (2 bytes), cipher (1), zeros (4), key ID (8), nonce (32), X25519 public key (32), the
/// listener's ID (16) and MAC (32). The MAC is zero if there is no secret.
struct AnswerMessage: Sendable {
    static let accepted: UInt8 = 1
    static let bytesBeforeMAC = 96
    private(set) var bytes: [UInt8]

    init?(_ bytes: [UInt8]) {
        guard bytes.count == HandshakeSize.answer else { return nil }
        self.bytes = bytes
    }

    init(refusal: HandshakeRefusal) {
        bytes = [UInt8](repeating: 0, count: HandshakeSize.answer)
        bytes[0] = refusal.rawValue
    }

    /// Creates an answer that accepts the hello. Its MAC is initially zero.
    init(version: UInt16, cipher: FrameCiphers, keyID: UInt64, nonce: [UInt8], publicKey: [UInt8], id: PeerID) {
        var bytes = [Self.accepted]
        bytes.reserveCapacity(HandshakeSize.answer)
        bytes.append(bigEndian: version)
        bytes += [cipher.rawValue, 0, 0, 0, 0]
        bytes.append(bigEndian: keyID)
        bytes += nonce
        bytes += publicKey
        bytes.append(id)
        assert(bytes.count == Self.bytesBeforeMAC)
        bytes += [UInt8](repeating: 0, count: 32)
        self.bytes = bytes
    }

    var status: UInt8 { bytes[0] }
    var version: UInt16 { bytes.bigEndian(at: 1) }
    var cipher: FrameCiphers { FrameCiphers(rawValue: bytes[3]) }
    var keyID: UInt64 { bytes.bigEndian(at: 8) }
    var nonce: ArraySlice<UInt8> { bytes[16..<48] }
    var publicKey: ArraySlice<UInt8> { bytes[48..<80] }
    var id: PeerID { bytes.peerID(at: 80) }
    var beforeMAC: ArraySlice<UInt8> { bytes[..<Self.bytesBeforeMAC] }

    /// 32 bytes.
    var mac: ArraySlice<UInt8> {
        get { bytes[Self.bytesBeforeMAC...] }
        set { bytes.replaceSubrange(Self.bytesBeforeMAC..., with: newValue) }
    }
}

extension [UInt8] {
    mutating func append(bigEndian value: some FixedWidthInteger) {
        Swift.withUnsafeBytes(of: value.bigEndian) { append(contentsOf: $0) }
    }

    mutating func append(_ id: PeerID) {
        append(bigEndian: id.high)
        append(bigEndian: id.low)
    }

    /// Reads a big-endian integer. The caller must have checked the message's size.
    fileprivate func bigEndian<Value: FixedWidthInteger & UnsignedInteger>(at offset: Int) -> Value {
        self[offset..<offset + Value.bitWidth / 8].reduce(0) { $0 << 8 | Value(truncatingIfNeeded: $1) }
    }

    fileprivate func peerID(at offset: Int) -> PeerID {
        PeerID(high: bigEndian(at: offset), low: bigEndian(at: offset + 8))
    }
}
