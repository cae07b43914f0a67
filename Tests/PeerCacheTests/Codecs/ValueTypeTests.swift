import Foundation
import PeerCacheTestTraits
import Testing

@testable import PeerCache

/// The first value of a type decides whether later ones are examined, so each test begins with a harmless value.
@Suite(.parallel) struct ValueTypeTests {
    private final class Object: Error, CustomStringConvertible {
        let description = "object"
    }

    private struct Code: Error {
        let number = 1
    }

    private struct Holder<Content> {
        var name = "name"
        var isSet = true
        var content: Content
    }

    private func expectOnlyFirstIsShareable<Content>(
        _ first: Content,
        _ second: Content,
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        #expect(ValueType.isShareable(Holder(content: first)), sourceLocation: sourceLocation)
        #expect(!ValueType.isShareable(Holder(content: second)), sourceLocation: sourceLocation)
    }

    @Test func plainStructuresAreShareable() {
        for _ in 0..<2 {
            #expect(ValueType.isShareable(Holder(content: [1, 2])))
            #expect(ValueType.isShareable(Holder(content: Holder(content: "text"))))
        }
    }

    @Test func commonValueTypesAreShareable() {
        let values: [Any] = [
            Date(), UUID(), Decimal(1), Locale(identifier: "de"), TimeZone.gmt, DateComponents(day: 1), Character("a"), [1, 2].dropFirst(),
        ]
        for value in values {
            #expect(ValueType.isShareable(Holder(content: [value])), "\(type(of: value))")
        }
    }

    @Test func elementsAreExaminedUnlessTheirTypeIsPlain() {
        for _ in 0..<2 {
            expectOnlyFirstIsShareable([Holder<Object?>(content: nil)], [Holder(content: nil), Holder(content: .some(Object()))])
            expectOnlyFirstIsShareable([Holder(content: 1)] as [Any], [Holder(content: 1), Object()])
            expectOnlyFirstIsShareable([Object]()[...], [Object()][...])
        }
    }

    @Test func existentialIsExaminedInEveryValue() {
        expectOnlyFirstIsShareable("text" as Any, Object())
        expectOnlyFirstIsShareable(1 as any CustomStringConvertible, Object())
        expectOnlyFirstIsShareable(Code() as any Error, Object())
    }

    @Test func existentialThatIsAsLargeAsItsContentIsExaminedInEveryValue() {
        let fourWords = (1, 2, 3, 4)
        expectOnlyFirstIsShareable(fourWords as any Sendable, Object())
    }

    @Test func emptyContainerSaysNothingAboutLaterValues() {
        expectOnlyFirstIsShareable(nil, Object() as Object?)
        expectOnlyFirstIsShareable([], [Object()])
    }
}
