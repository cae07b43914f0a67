internal import PeerCacheCore

extension Member {
    /// An arbitrary constant (2^64 divided by the golden ratio) that makes the second checksum independent of the first.
    private static let secondDigestSeed: UInt64 = 0x9E37_79B9_7F4A_7C15

    /// This member's contribution to ``MembershipView/digest``. It is the XXH3-64 hash of the ID (high word first), the incarnation and the
    /// status. The status is hashed as 0 for `alive` or `suspect`, 1 for `leaving`, and 2 for `left` or `dead`.
    package var digestPart: UInt64 { hash(seed: 0) }

    /// This member's contribution to a second checksum. A full sync compares both checksums, which together form a 128-bit hash.
    package var secondDigestPart: UInt64 { hash(seed: Self.secondDigestSeed) }

    private func hash(seed: UInt64) -> UInt64 {
        // The status takes the lowest byte.
        let incarnationAndStatus = (UInt64(record.incarnation) << UInt8.bitWidth) | status.syncRank
        let words = (record.id.high.littleEndian, record.id.low.littleEndian, incarnationAndStatus.littleEndian)
        return withUnsafeBytes(of: words) { publicHash($0, seed: seed) }
    }
}
