import PeerCacheTestTraits
import Testing

@testable import PeerCacheCore
@testable import PeerCacheProtocol

/// An instance that joins during a reload must not end up with the old value while the reloading instance does not know of it.
@Suite(.parallel) struct EverywhereJoinTests {
    private let me = PeerID(high: 1, low: 1)
    private let reloader = PeerID(high: 2, low: 2)
    private let newcomer = PeerID(high: 3, low: 3)
    private let stamp = Stamp(clock: ClockReading(rawValue: 1), origin: 1)

    /// Returns a machine that has a value, and knows only the reloading instance.
    private func makeMachine() -> EverywhereMachine {
        var machine = EverywhereMachine(name: "settings", refreshInterval: .seconds(60))
        machine.updateMembers(digest: 1) { .init(me: me, others: [reloader], electable: [me], digest: 1) }
        _ = machine.accept(stamp)
        return machine
    }

    private func addNewcomer(to machine: inout EverywhereMachine) {
        machine.updateMembers(digest: 2) { .init(me: me, others: [reloader, newcomer], electable: [me], digest: 2) }
    }

    @Test func valueIsSentOnlyToKnownMembers() {
        var machine = makeMachine()
        #expect(machine.handleComparison(by: newcomer, .zero, digest: 2) == .unknownMember)
        addNewcomer(to: &machine)
        #expect(machine.handleComparison(by: newcomer, .zero, digest: 2) == .newer)
    }

    @Test func valueIsAcknowledgedOnlyToAnInstanceThatKnowsTheSameMembers() {
        var machine = makeMachine()
        addNewcomer(to: &machine)
        #expect(machine.handleComparison(by: reloader, stamp, digest: 1) == .same(isAcknowledged: false))
        #expect(machine.handleComparison(by: reloader, stamp, digest: 2) == .same(isAcknowledged: true))
    }

    @Test(arguments: [false, true]) func newcomerReloadsOnceItIsKnownOrItsSearchEnds(isAnswered: Bool) {
        var machine = EverywhereMachine(name: "settings", refreshInterval: .seconds(60))
        machine.updateMembers(digest: 2) { .init(me: newcomer, others: [reloader], electable: [reloader], digest: 2) }
        let load = machine.reload()
        _ = machine.step(now: .zero)
        machine.answered(by: reloader, .unknownMember, now: .zero)
        var now = Instant.zero + .seconds(1)
        _ = machine.step(now: now)
        #expect(machine.running.isEmpty)

        if isAnswered {
            machine.answered(by: reloader, .has(.zero), now: now)
        } else {
            now = now + .seconds(2)
        }
        _ = machine.step(now: now)
        #expect(machine.running == [load])
    }
}
