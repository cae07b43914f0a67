import PeerCacheCore
import Testing
import PeerCacheTestTraits

/// Tests `copyInPieces` with lengths around its piece size.
@Suite(.parallel) struct CopyInPiecesTests {
    @Test(arguments: [0, 1, 2047, 2048, 2049, 4096, 10_000])
    func copiesExactlyTheRequestedBytes(byteCount: Int) {
        let source = (0..<byteCount).map { UInt8(truncatingIfNeeded: $0 &* 31) }
        var target = [UInt8](repeating: 0xEE, count: byteCount + 2)
        target.withUnsafeMutableBytes { target in
            source.withUnsafeBytes { source in
                guard let to = target.baseAddress, let from = source.baseAddress else { return }
                (to + 1).copyInPieces(from: from, byteCount: byteCount)
            }
        }
        #expect(target == [0xEE] + source + [0xEE])
    }
}
