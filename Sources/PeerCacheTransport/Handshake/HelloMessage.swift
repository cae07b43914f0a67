internal import PeerCacheCore

/// The first handshake message, which the dialer sends. It has 128 bytes, and its integers are big-endian. The fields are, in order:
///
/// - Magic (8 bytes), lowest version (2), highest version (2), role (1) and offered ciphers (1).
/// - Two zero bytes, which are reserved for later versions. They are authenticated but otherwise ignored.
/// - Key ID (8), cluster tag (8), nonce (32) and X25519 public key (32).
/// - The dialer's ID (16), and the ID that it expects the listener to have (16, or zero for any).
struct HelloMessage: Sendable {
    /// The offset of each field that the listener reads.
    private enum Offset {
        static let versionLow = 8
        static let versionHigh = 10
        static let role = 12
        static let ciphers = 13
        static let keyID = 16
        static let clusterTag = 24
        static let nonce = 32
        static let publicKey = 64
        static let id = 96
    }

    private static let reservedBytes: [UInt8] = [0, 0]
    static let magic: [UInt8] = Array("PCACHE/1".utf8)
    let bytes: [UInt8]

    init?(_ bytes: [UInt8]) {
        guard bytes.count == HandshakeSize.hello, bytes.starts(with: Self.magic) else { return nil }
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
        bytes.append(role.rawValue)
        bytes.append(ciphers.rawValue)
        bytes += Self.reservedBytes
        bytes.append(bigEndian: keyID)
        bytes.append(bigEndian: clusterTag)
        bytes += nonce
        bytes += publicKey
        bytes.append(id)
        bytes.append(expected)
        assert(bytes.count == HandshakeSize.hello)
        self.bytes = bytes
    }

    var versionLow: UInt16 { bytes.bigEndian(at: Offset.versionLow) }
    var versionHigh: UInt16 { bytes.bigEndian(at: Offset.versionHigh) }
    /// `nil` if the role is unknown, as it may be if the dialer runs a later version.
    var role: PeerRole? { PeerRole(rawValue: bytes[Offset.role]) }
    var ciphers: FrameCiphers { FrameCiphers(rawValue: bytes[Offset.ciphers]) }
    var keyID: UInt64 { bytes.bigEndian(at: Offset.keyID) }
    var clusterTag: UInt64 { bytes.bigEndian(at: Offset.clusterTag) }
    var nonce: ArraySlice<UInt8> { bytes[Offset.nonce..<Offset.publicKey] }
    var publicKey: ArraySlice<UInt8> { bytes[Offset.publicKey..<Offset.id] }
    var id: PeerID { bytes.peerID(at: Offset.id) }
}
