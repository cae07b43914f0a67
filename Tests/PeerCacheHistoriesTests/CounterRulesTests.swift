import PeerCache
import PeerCacheHistories
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct CounterRulesTests {
    private func increment(_ span: ClosedRange<Int>, to count: Int, on instance: InstanceNumber = 0) -> CounterRules.Increment {
        CounterRules.Increment(call: HistoryFixture.call(.write, on: instance, span), result: count)
    }

    private func failure(_ span: ClosedRange<Int>, _ code: PeerCacheError.Code) -> CounterRules.Increment {
        CounterRules.Increment(call: HistoryFixture.call(.write, on: 0, span, .failed(code)), result: nil)
    }

    private func isValid(_ increments: [CounterRules.Increment], fault: Episode.Kind? = nil) -> Bool {
        CounterRules.violations(of: increments, in: HistoryFixture.history(fault: fault)).isEmpty
    }

    @Test func concurrentIncrementsMayEndInAnyOrder() {
        #expect(isValid([increment(0...10, to: 2), increment(1...5, to: 1)]))
    }

    @Test func lostIncrementIsReportedUnlessAStormExplainsIt() {
        let increments = [increment(0...1, to: 1), increment(30_000...30_001, to: 1)]
        #expect(!isValid(increments, fault: .kill))
        #expect(isValid(increments, fault: .storm))
    }

    @Test func fallingCountIsReported() {
        #expect(!isValid([failure(0...1, .indeterminate), increment(2...3, to: 2), increment(4...5, to: 1)]))
    }

    @Test func onlyAnIndeterminateFailureMayCount() {
        #expect(isValid([failure(0...1, .indeterminate), increment(2...3, to: 2)]))
        #expect(!isValid([failure(0...1, .peerUnreachable), increment(2...3, to: 2)]))
    }

    @Test func pairThatWasJustCutOffMayNotLoseAnIncrement() {
        var history = HistoryFixture.history(fault: .partition)
        history.episodes[0].victims = [0, 2]
        let increments = [increment(10_100...10_101, to: 1), increment(30_000...30_001, to: 1)]
        #expect(CounterRules.violations(of: increments, in: history).count == 1)
    }
}
