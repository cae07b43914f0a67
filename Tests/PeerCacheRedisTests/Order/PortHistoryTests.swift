import PeerCacheTestTraits
import Testing

/// Tests the checker of ``OrderHistoryTests`` with histories that are known to be right or wrong.
@Suite(.parallel) struct PortHistoryTests {
    private static let writer = 0

    private func write(_ version: Int, to keys: String..., during times: ClosedRange<Int>) -> PortHistory.Command {
        .init(connection: Self.writer, sentAt: times.lowerBound, answeredAt: times.upperBound, effect: .write(version: version, keys: keys))
    }

    private func read(_ values: [String: Int], on connection: Int = 1, during times: ClosedRange<Int>) -> PortHistory.Command {
        .init(connection: connection, sentAt: times.lowerBound, answeredAt: times.upperBound, effect: .read(values))
    }

    private func check(_ commands: [PortHistory.Command]) -> PortHistory.Violation? {
        PortHistory(commands: commands).firstViolation()
    }

    private var pipelinedWrites: [PortHistory.Command] {
        [write(1, to: "data", during: 1...100), write(2, to: "ready", during: 2...101)]
    }

    @Test func overlappingReadsMayDisagree() {
        let reads = [read(["ready": 2], on: 1, during: 10...20), read(["data": 0], on: 2, during: 11...21)]
        #expect(check(pipelinedWrites + reads) == nil)
    }

    @Test func readsMaySeeEachStateInTurn() {
        let reads = [
            read(["data": 0, "ready": 0], during: 10...11),
            read(["data": 1, "ready": 0], during: 12...13),
            read(["data": 1, "ready": 2], during: 14...15),
        ]
        #expect(check(pipelinedWrites + reads) == nil)
    }

    @Test func findsWriteThatOvertakesAnother() {
        let stale = read(["data": 0], on: 2, during: 12...13)
        #expect(check(pipelinedWrites + [read(["ready": 2], during: 10...11), stale]) == .staleRead(stale, key: "data", version: 1))
    }

    @Test func findsReadThatOvertakesAnother() {
        let stale = read(["data": 0], during: 11...21)
        #expect(check(pipelinedWrites + [read(["ready": 2], during: 10...20), stale]) == .staleRead(stale, key: "data", version: 1))
    }

    @Test func findsWriteThatOvertakesARead() {
        let early = write(1, to: "key", during: 2...11)
        #expect(check([read(["key": 1], on: Self.writer, during: 1...10), early]) == .earlyWrite(early))
    }

    @Test func findsValueThatGoesBackwards() {
        let writes = [write(1, to: "key", during: 1...2), write(2, to: "key", during: 3...100)]
        let stale = read(["key": 1], on: 2, during: 12...13)
        #expect(check(writes + [read(["key": 2], during: 10...11), stale]) == .staleRead(stale, key: "key", version: 2))
    }

    @Test func findsPartOfATransaction() {
        let partial = read(["a": 1, "b": 0], during: 10...11)
        #expect(check([write(1, to: "a", "b", during: 1...100), partial]) == .staleRead(partial, key: "b", version: 1))
    }

    @Test func findsLostWrite() {
        let stale = read(["key": 0], during: 3...4)
        #expect(check([write(1, to: "key", during: 1...2), stale]) == .staleRead(stale, key: "key", version: 1))
    }

    @Test func findsValueOfAnotherKey() {
        let wrong = read(["data": 2], during: 10...11)
        #expect(check(pipelinedWrites + [wrong]) == .unknownValue(wrong, key: "data"))
    }
}
