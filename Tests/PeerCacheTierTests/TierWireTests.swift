import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@testable import PeerCacheTransport

/// Tier errors have no statuses of their own, so a caller must tell them from other responses with the same status.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierWireTests {
    private static let writeKinds: [RequestKind] = [.set, .remove, .compareAndSet]

    @Test func writeWithoutTheTierIsSentAsATimeout() {
        let stamp = Stamp(clock: ClockReading(rawValue: 7), origin: 1)
        let sent = Response.writtenWithoutTier(stamp)
        #expect(sent.status == .timedOut)
        var wire = WireResponse(id: 1, status: .timedOut)
        _ = sent.encode(into: &wire)
        for kind in Self.writeKinds {
            let received = Response(wire, assembledValue: nil, to: kind)
            guard case .writtenWithoutTier(let receivedStamp) = received else {
                Issue.record("Decoded as \(received)")
                return
            }
            #expect(receivedStamp == stamp)
        }
    }

    @Test func timeoutWithoutAStampIsNotAnAppliedWrite() {
        for kind in Self.writeKinds {
            let received = Response(WireResponse(id: 1, status: .timedOut), assembledValue: nil, to: kind)
            guard case .timedOut = received else {
                Issue.record("Decoded as \(received)")
                return
            }
        }
    }
}
