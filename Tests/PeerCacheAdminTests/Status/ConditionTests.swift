import Foundation
import PeerCacheTestTraits
import Testing

@testable import PeerCacheAdmin

@Suite(.parallel) struct ConditionTests {
    private func status(reporting conditions: [Condition]) -> ClusterStatus {
        var status = ClusterFixture.three.status
        status.members[0].updateStatus { $0.conditions = conditions }
        return status
    }

    @Test(arguments: [
        (kind: Condition.Kind.sickPeer, title: "web-2 is slow or unreachable"), (.stalledProcess, "web-1 is stalling"),
        (.lapsedLease, "web-1 is not serving"), (.waitingTakeover, "web-1 is waiting to take over keys"),
    ])
    func conditionBecomesAFinding(_ test: (kind: Condition.Kind, title: String)) {
        let status = status(reporting: [Condition(test.kind, addresses: ["10.0.0.11:7600"], reason: "slow")])
        #expect(status.findings.map(\.title) == [test.title])
    }

    @Test func reportsOfOneSickPeerShareAFinding() {
        let condition = Condition(.sickPeer, addresses: ["10.0.0.11:7600"], reason: "slow")
        var status = status(reporting: [condition])
        status.observerConditions = [condition]
        #expect(status.findings.map(\.detail) == ["10.0.0.11:7600: slow. Reported by This observer, web-1."])
    }

    @Test func unknownKindIsIgnoredAndBounded() throws {
        let text = String(repeating: "x", count: 1_000)
        let json = #"{"kind": "future", "addresses": \#(Array(repeating: text, count: 50)), "reason": "\#(text)"}"#
        let condition = try JSONDecoder().decode(Condition.self, from: Data(json.utf8))
        let status = status(reporting: Array(repeating: condition, count: 50))
        #expect(status.findings.map(\.level) == [.good])

        let bounded = status.reported[0].bounded.conditions
        #expect(bounded.count == Condition.countMax)
        #expect(bounded[0].addresses.count == Condition.addressesMax)
        #expect(bounded[0].reason.count == Condition.textBytesMax)
    }
}
