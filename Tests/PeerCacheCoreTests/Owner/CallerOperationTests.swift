import PeerCacheCore
import Testing

@Suite struct CallerOperationTests {
    private static let (one, two) = (PeerID(high: 0, low: 1), PeerID(high: 0, low: 2))
    private static let second: Int64 = 1_000_000_000

    /// An operation and its clock. What it waits for comes or not, as the test says.
    private final class Bench {
        var operation: CallerOperation
        var owner: PeerID? = CallerOperationTests.one
        var now: Int64 = 5

        init(_ kind: CallerOperation.Kind) { operation = CallerOperation(kind, patience: 2 * CallerOperationTests.second) }

        func next(_ event: CallerOperation.Event, after nanoseconds: Int64 = 0) -> CallerOperation.Step {
            now += nanoseconds
            return operation.next(after: event, owner: owner, now: now)
        }
    }

    private func nanoseconds(_ step: CallerOperation.Step) -> Int64? { if case .wait(_, let time) = step { time } else { nil } }

    @Test func aWriteWaitsForTheSuccessorAndIsSentAgain() {
        let bench = Bench(.write)
        #expect(bench.next(.begins) == .ask(Self.one))
        #expect(bench.next(.unanswered(.closed, mayHaveWritten: true)) == .wait(for: Self.one, nanoseconds: 2 * Self.second))
        bench.owner = Self.two
        #expect(bench.next(.waited(hasCome: true), after: Self.second) == .ask(Self.two))
        #expect(bench.next(.refused(isAgreed: true)) == .wait(for: nil, nanoseconds: 5_000_000))
        #expect(bench.next(.waited(hasCome: false), after: 5_000_000) == .ask(Self.two))
        #expect(bench.operation.isAmbiguous)
        // All waits have one budget.
        #expect(bench.next(.unanswered(.unreachable)) == .wait(for: Self.two, nanoseconds: 995_000_000))
        #expect(bench.next(.waited(hasCome: false), after: 995_000_000) == .fail)
    }

    /// A new owner refuses until it has heard the former ones.
    @Test(arguments: [(false, 120), (true, 400)]) func aReadThatWouldFailWaitsAsLongAsAWrite(isPatient: Bool, waits: Int) {
        let bench = Bench(.read(loads: false, isPatient: isPatient))
        var count = 0
        _ = bench.next(.begins)
        while let time = nanoseconds(bench.next(.refused(isAgreed: true))) {
            count += 1
            #expect(bench.next(.waited(hasCome: false), after: time) == .ask(Self.one))
        }
        #expect(count == waits)
    }

    @Test func aPatientReadHasOneBudgetForSuccessorAndRefusals() {
        let bench = Bench(.read(loads: false, isPatient: true))
        _ = bench.next(.begins)
        _ = bench.next(.unanswered(.closed))
        #expect(bench.next(.waited(hasCome: false)) == .askCopies(of: Self.one))
        #expect(bench.next(.heldNowhere(isReached: true)) == .wait(for: Self.one, nanoseconds: 2 * Self.second))
        bench.owner = Self.two
        #expect(bench.next(.waited(hasCome: true), after: Self.second) == .ask(Self.two))
        #expect(bench.next(.refused(isAgreed: true), after: Self.second) == .load)
    }

    @Test func whatWasNotSentIsNotAmbiguous() {
        let bench = Bench(.write)
        _ = bench.next(.begins)
        _ = bench.next(.unanswered(.unreachable))
        #expect(bench.next(.waited(hasCome: false), after: 2 * Self.second) == .fail)
        #expect(!bench.operation.isAmbiguous)
    }

    /// Silence counts as waiting. A successor that is known by then gets the write.
    @Test func aSilentOwnerTakesTheTimeOfTheWait() {
        for hasCome in [false, true] {
            let bench = Bench(.write)
            _ = bench.next(.begins)
            #expect(bench.next(.unanswered(.silent, mayHaveWritten: true), after: 3 * Self.second) == .wait(for: nil, nanoseconds: 0))
            #expect(bench.next(.waited(hasCome: hasCome)) == (hasCome ? .ask(Self.one) : .fail))
            // It may still have to hear the former owners.
            if hasCome { #expect(bench.next(.refused(isAgreed: true)) != .fail) }
        }
    }

    /// A write that ends whoever gets it must not end them all.
    @Test func aWriteIsSentThreeTimesAtMost() {
        let bench = Bench(.write)
        _ = bench.next(.begins)
        for _ in 0..<2 {
            #expect(nanoseconds(bench.next(.unanswered(.closed, mayHaveWritten: true))) != nil)
            #expect(bench.next(.waited(hasCome: true)) == .ask(Self.one))
        }
        #expect(bench.next(.unanswered(.closed, mayHaveWritten: true)) == .fail)
    }

    @Test func aChangeIsNotSentAgain() {
        for silence in [CallerOperation.Silence.closed, .silent] {
            let bench = Bench(.change)
            _ = bench.next(.begins)
            // The look at the key changes nothing.
            #expect(nanoseconds(bench.next(.unanswered(silence))) != nil)
            #expect(bench.next(.waited(hasCome: true)) == .ask(Self.one))
            #expect(bench.next(.unanswered(silence, mayHaveWritten: true)) == .fail)
            #expect(bench.operation.isAmbiguous)
        }
    }

    @Test func whoIsOvertakenTriesForAsLongAsAnybodyWaits() {
        let bench = Bench(.change)
        _ = bench.next(.begins)
        for _ in 0..<3 { #expect(bench.next(.overtaken, after: Self.second / 2) == .ask(Self.one)) }
        #expect(bench.next(.overtaken, after: Self.second / 2) == .fail)
    }

    @Test func clocksAreSetRightOnce() {
        let bench = Bench(.write)
        _ = bench.next(.begins)
        #expect(bench.next(.tooLate) == .ask(Self.one))
        #expect(bench.next(.tooLate) == .fail)
    }

    @Test func aReadAsksTheCopiesAndThenWhoComesNext() {
        let bench = Bench(.read(loads: true))
        #expect(bench.next(.begins) == .ask(Self.one))
        #expect(bench.next(.unanswered(.closed)) == .wait(for: Self.one, nanoseconds: 0), "another connection may be there")
        #expect(bench.next(.waited(hasCome: false)) == .askCopies(of: Self.one))
        #expect(bench.next(.heldNowhere(isReached: true)) == .wait(for: Self.one, nanoseconds: 300_000_000))
        #expect(bench.next(.waited(hasCome: false), after: 300_000_000) == .ask(Self.one))
        #expect(bench.next(.unanswered(.unreachable)) == .askCopies(of: Self.one))
        #expect(bench.next(.heldNowhere(isReached: true)) == .load)
    }

    @Test func aLoaderDoesNotWaitForTheSuccessorOfASilentOwner() {
        for loads in [false, true] {
            let bench = Bench(.read(loads: loads))
            _ = bench.next(.begins)
            #expect(bench.next(.unanswered(.silent)) == .askCopies(of: Self.one))
            #expect(bench.next(.heldNowhere(isReached: true)) == (loads ? .load : .wait(for: nil, nanoseconds: 300_000_000)))
            if !loads { #expect(bench.next(.waited(hasCome: false), after: 300_000_000) == .load) }
        }
        let bench = Bench(.read(loads: false))
        _ = bench.next(.begins)
        _ = bench.next(.unanswered(.silent))
        #expect(bench.next(.heldNowhere(isReached: false)) == .load, "it has been gone for long")
    }

    /// However others answer, an operation ends.
    @Test func nothingGoesOnForEver() {
        let events: [CallerOperation.Event] = [
            .refused(isAgreed: true), .refused(isAgreed: false), .unsettled, .heldNowhere(isReached: true),
            .unanswered(.unreachable), .unanswered(.closed), .unanswered(.silent),
        ]
        for kind in [CallerOperation.Kind.read(loads: true), .read(loads: false), .write, .change] {
            for event in events {
                let bench = Bench(kind)
                var step = bench.next(.begins), steps = 0
                while step != .load, step != .fail {
                    steps += 1
                    if steps > 5_000 {
                        Issue.record("\(kind) goes on after \(event)")
                        break
                    }
                    if let time = nanoseconds(step) {
                        step = bench.next(.waited(hasCome: false), after: time)
                    } else if case .askCopies = step {
                        step = bench.next(.heldNowhere(isReached: true), after: 1_000_000)
                    } else {
                        step = bench.next(event, after: 1_000_000)
                    }
                }
            }
            let bench = Bench(kind)
            bench.owner = nil
            let step = bench.next(.begins)
            #expect(step == .load || step == .fail)
        }
    }
}
