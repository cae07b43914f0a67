import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct InvalidationSequenceTests {
    @Test func gapIsDetectedByNextInvalidationOrResponse() {
        var sequence = InvalidationSequence()
        #expect(sequence.recordResponse(10) == true)
        #expect(sequence.recordInvalidation(11) == true)
        #expect(sequence.recordResponse(11) == true)
        #expect(sequence.recordInvalidation(12) == true)
        #expect(sequence.recordInvalidation(14) == false)
        #expect(sequence.recordInvalidation(15) == true)
        #expect(sequence.recordResponse(17) == false)
        #expect(sequence.recordResponse(17) == true)
        #expect(sequence.recordInvalidation(18) == true)
    }

    @Test func lateMessagesAreNotReportedAsGaps() {
        var sequence = InvalidationSequence()
        #expect(sequence.recordInvalidation(5) == true)
        #expect(sequence.recordInvalidation(6) == true)
        #expect(sequence.recordInvalidation(4) == true)
        #expect(sequence.recordResponse(5) == true)
        #expect(sequence.recordInvalidation(7) == true)
    }

    @Test func extremeNumbersDoNotOverflow() {
        var sequence = InvalidationSequence()
        #expect(sequence.recordInvalidation(.max) == true)
        #expect(sequence.recordInvalidation(.max) == true)
        #expect(sequence.recordResponse(.max) == true)
        #expect(sequence.recordInvalidation(0) == true)
        var other = InvalidationSequence()
        #expect(other.recordResponse(0) == true)
        #expect(other.recordResponse(.max) == false)
        #expect(other.recordInvalidation(.max) == true)
    }
}
