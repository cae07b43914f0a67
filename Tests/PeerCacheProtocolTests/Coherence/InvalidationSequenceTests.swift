import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct InvalidationSequenceTests {
    @Test func gapIsDetectedByNextInvalidationOrResponse() {
        var sequence = InvalidationSequence()
        #expect(
            sequence.recordResponse(10) && sequence.recordInvalidation(11) && sequence.recordResponse(11) && sequence.recordInvalidation(12)
        )
        #expect(!sequence.recordInvalidation(14) && sequence.recordInvalidation(15))
        #expect(!sequence.recordResponse(17) && sequence.recordResponse(17) && sequence.recordInvalidation(18))
    }

    @Test func lateMessagesAreNotReportedAsGaps() {
        var sequence = InvalidationSequence()
        #expect(sequence.recordInvalidation(5) && sequence.recordInvalidation(6))
        #expect(sequence.recordInvalidation(4) && sequence.recordResponse(5) && sequence.recordInvalidation(7))
    }

    @Test func extremeNumbersDoNotOverflow() {
        var sequence = InvalidationSequence()
        #expect(
            sequence.recordInvalidation(.max) && sequence.recordInvalidation(.max) && sequence.recordResponse(.max)
                && sequence.recordInvalidation(0)
        )
        var other = InvalidationSequence()
        #expect(other.recordResponse(0) && !other.recordResponse(.max) && other.recordInvalidation(.max))
    }
}
