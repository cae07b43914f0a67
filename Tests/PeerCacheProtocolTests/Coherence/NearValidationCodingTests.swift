import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct NearValidationCodingTests {
    private func renewal(entries: Int) -> NearRenewal {
        var validation = NearValidation(cache: Array("c".utf8))
        for number in 0..<entries {
            validation.append(Array("\(number)".utf8), stamp: Stamp(clock: ClockReading(rawValue: 7), origin: UInt32(number)))
        }
        return NearRenewal(validation: validation)
    }

    @Test func largestRequestIsDecoded() throws {
        let renewal = renewal(entries: NearValidation.entriesMax)
        #expect(try renewal.bytes.withUnsafeBytes { try NearRenewal($0) } == renewal)
    }

    @Test func largerRequestIsRejected() {
        let renewal = renewal(entries: NearValidation.entriesMax + 1)
        #expect(throws: WireError.self) { try renewal.bytes.withUnsafeBytes { try NearRenewal($0) } }
    }

    @Test func unknownVerdictCountsAsOutdated() throws {
        var bytes = NearConfirmation(number: 1, position: 0, verdicts: [.current, .notServed, .current]).bytes
        bytes[bytes.count - 1] = 99
        #expect(try bytes.withUnsafeBytes { try NearConfirmation($0) }.verdicts == [.current, .notServed, .outdated])
    }
}
