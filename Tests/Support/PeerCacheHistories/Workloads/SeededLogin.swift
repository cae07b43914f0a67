import NIOCore
package import PeerCache
import PeerCacheTransport

/// A login whose ID is derived from a number, and otherwise has the form that `SessionStore.logIn` returns.
///
/// `logIn` takes its IDs from the system's generator, which no seed controls. An ID decides the session's owner, so a history that called
/// `logIn` could not be replayed. This type therefore stores the user's record itself, and passes the ID to the real ``SessionStore``.
package struct SeededLogin: Sendable {
    private static let sessionKeyPrefix: UInt8 = 0xFF
    private static let markerKeyPrefix: UInt8 = 0xFE
    private static let recordKeyPrefix: UInt8 = 0xFD
    private static let alternateKeyPrefix: UInt8 = 0xFC
    /// The length of the user's hash in an ID, and that of the generation.
    private static let fieldLength = 32
    private static let generation = String(repeating: "0", count: fieldLength)
    private static let recordTTL = Duration.hours(24)

    package let user: String
    package let id: String
    private let sessionKey: [UInt8]
    private let markerKey: [UInt8]
    private let alternateKey: [UInt8]
    private let recordKey: [UInt8]

    package init(number: Int) {
        user = "user-\(number)"
        let userHash = Self.hexadecimalHash(of: user).prefix(Self.fieldLength)
        id = Self.hexadecimalHash(of: "session-\(number)") + "-pclogin-" + userHash + Self.generation
        let idHash = Cryptography.sha256(Array(id.utf8))
        sessionKey = [Self.sessionKeyPrefix] + idHash
        markerKey = [Self.markerKeyPrefix] + idHash
        alternateKey = [Self.alternateKeyPrefix] + idHash
        recordKey = [Self.recordKeyPrefix] + userHash.utf8
    }

    /// The cache keys that a read of the session uses.
    var keysRead: [[UInt8]] { [sessionKey, recordKey] }
    /// The cache keys that a change or a logout writes.
    package var keysWritten: [[UInt8]] { [sessionKey, markerKey, alternateKey, recordKey] }

    /// Stores the session, as `logIn` would.
    /// - Parameter name: The name with which `sessions` was created on `peer`.
    package func begin(with value: Int, in sessions: SessionStore, named name: String, on peer: CachePeer) async throws {
        try await ByteCache(peer, name).set(recordKey, ByteBuffer(string: Self.generation), ttl: Self.recordTTL)
        try await sessions.set(id, value)
    }

    private static func hexadecimalHash(of text: String) -> String {
        let digitPairs = Cryptography.sha256(Array(text.utf8)).map { byte in
            String(byte >> 4, radix: 16) + String(byte & 0xF, radix: 16)
        }
        return digitPairs.joined()
    }
}
