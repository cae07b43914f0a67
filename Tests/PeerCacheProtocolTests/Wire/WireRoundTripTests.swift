import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Tests that every kind of message survives encoding and decoding. Fields are random, and a failure reports its seed.
@Suite(.parallel) struct WireRoundTripTests {
    private let samples = RandomMessages()

    @Test(arguments: Seeds.chosen(1...20)) func everyMessageRoundTrips(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let decoder = WireDecoder()
        for _ in 0..<300 {
            let message = random.next() % 16 == 0 ? samples.hello(using: &random) : samples.message(using: &random)
            let payload = SampleFrame.payload(of: [message], reading: ClockReading(rawValue: random.next()))
            #expect(SampleFrame.decode(payload, with: decoder) == .success([message]), "PEERCACHE_SEED=\(seed)")
        }
    }

    @Test(arguments: Seeds.chosen(1...20)) func messagesOfOneFrameAreDeliveredGroupedByKind(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        for _ in 0..<30 {
            var messages = (0..<Int(random.next() % 20)).map { _ in samples.message(using: &random) }
            // A frame has only one `goodbye` field. If a frame contained several goodbyes, only the last one would be decoded.
            messages.removeAll {
                if case .goodbye = $0 {
                    true
                } else {
                    false
                }
            }
            if random.next() % 2 == 0 {
                messages.append(.goodbye(.leaving))
            }
            let payload = SampleFrame.payload(of: messages, reading: ClockReading(rawValue: random.next()))
            #expect(SampleFrame.decode(payload) == .success(messages.inDeliveryOrder), "PEERCACHE_SEED=\(seed)")
        }
    }

    @Test func requestKindsAndStatusesRoundTrip() {
        for kind in (1...8).compactMap({ RequestKind(rawValue: $0) }) {
            var request = OwnedRequest(kind: kind)
            request.id = 7
            request.cache = [1]
            request.key = [2, 3]
            request.flags = 7
            #expect(SampleFrame.decode(SampleFrame.payload(of: [.request(request)])) == .success([.request(request)]))
        }
        for status in (1...22).compactMap({ ResponseStatus(rawValue: $0) }) {
            let response = OwnedMessage.response(OwnedResponse(id: .max, status: status))
            #expect(SampleFrame.decode(SampleFrame.payload(of: [response])) == .success([response]))
        }
        for goodbye in (0...4).compactMap({ Goodbye(rawValue: $0) }) {
            #expect(SampleFrame.decode(SampleFrame.payload(of: [.goodbye(goodbye)])) == .success([.goodbye(goodbye)]))
        }
    }

    @Test func maximumTimeToLiveLosesOneMillisecond() {
        var request = OwnedRequest(kind: .set)
        request.ttl = .max
        let decoded = SampleFrame.decode(SampleFrame.payload(of: [.request(request)]))
        request.ttl = TimeToLive(milliseconds: .max - 1)
        #expect(decoded == .success([.request(request)]))
    }

    @Test func largestFrameRoundTrips() {
        let message = OwnedMessage.chunk(id: .max, isResponse: true, bytes: [UInt8](repeating: 9, count: WireLimits.chunkBytes))
        let decoder = WireDecoder()
        #expect(SampleFrame.decode(SampleFrame.payload(of: [message]), with: decoder) == .success([message]))
        // The decoder's arena allocated an extra block for the first frame, and has freed that block. Decoding must still work.
        #expect(SampleFrame.decode(SampleFrame.payload(of: [message]), with: decoder) == .success([message]))
    }

    @Test(arguments: [0, 1, UInt64(UInt32.max), .max] as [UInt64]) func theClockIsReadWithoutDecoding(hlc: UInt64) {
        let payload = SampleFrame.payload(of: [.cancel(id: 1)], reading: ClockReading(rawValue: hlc))
        let clock = payload.withUnsafeBytes { WireDecoder.clock(of: $0) }
        #expect(clock?.rawValue == hlc)
    }

    @Test func clockIsNilIfFrameDoesNotBeginWithIt() {
        let payload = SampleFrame.payload(of: [.cancel(id: 1)], reading: ClockReading(rawValue: 5))
        let without: [[UInt8]] = [[], [0x09], Array(payload.prefix(8)), Array(payload.dropFirst(9)), [0x08] + payload.dropFirst()]
        for bytes in without {
            let clock = bytes.withUnsafeBytes { WireDecoder.clock(of: $0) }
            #expect(clock == nil)
        }
    }
}
