import PeerCacheCore
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct CallerOperationTests {
    private static let one = PeerID(high: 0, low: 1)
    private static let two = PeerID(high: 0, low: 2)
    private static let second = TimeSpan.seconds(1)
    private static let start = MonotonicTime(nanoseconds: 5)

    /// Drives an operation with a manual clock. The test decides whether each wait succeeds or times out.
    private final class Bench {
        var operation: CallerOperation
        var owner: PeerID? = CallerOperationTests.one
        var now = CallerOperationTests.start
        var outlook = CallerOperation.Outlook.normal

        init(_ kind: CallerOperation.Kind, hasFallback: Bool = false) {
            operation = CallerOperation(kind, hasFallback: hasFallback, timeout: .seconds(2), now: CallerOperationTests.start)
        }

        func next(_ event: CallerOperation.Event, after delay: TimeSpan = .zero) -> CallerOperation.Step {
            now += delay
            return operation.next(after: event, owner: owner, outlook: outlook, now: now)
        }
    }

    private func waitTime(_ step: CallerOperation.Step) -> TimeSpan? {
        guard case .wait(_, let time) = step else { return nil }
        return time
    }

    @Test func writeWaitsForSuccessorAndIsResent() {
        let bench = Bench(.write)
        #expect(bench.next(.started) == .send(Self.one))
        #expect(bench.next(.unanswered(.closed, mayHaveWritten: true)) == .wait(for: Self.one, timeout: .seconds(2)))
        bench.owner = Self.two
        #expect(bench.next(.waited(wasSignalled: true), after: Self.second) == .send(Self.two))
        #expect(bench.next(.refused(hasSamePlacement: true)) == .wait(for: nil, timeout: .milliseconds(50)))
        #expect(bench.next(.waited(wasSignalled: false), after: .milliseconds(50)) == .send(Self.two))
        #expect(bench.operation.isAmbiguous)
        // All waits share one deadline.
        #expect(bench.next(.unanswered(.unreachable)) == .wait(for: Self.two, timeout: .milliseconds(950)))
        #expect(bench.next(.waited(wasSignalled: false), after: .milliseconds(950)) == .fail)
    }

    /// The deadline must not restart after a slow rejection or a placement change. Otherwise, a call could take 45 seconds.
    @Test(arguments: [CallerOperation.Kind.read(loads: false), .write, .update], [false, true])
    func retriesAndPlacementChangesShareOneDeadline(kind: CallerOperation.Kind, placementChanges: Bool) {
        let bench = Bench(kind)
        var step = bench.next(.started)
        var lastRequestAt = bench.now
        while step != .load, step != .fail, bench.now < MonotonicTime(milliseconds: 60_000) {
            if let time = waitTime(step) {
                step = bench.next(.waited(wasSignalled: placementChanges), after: time)
            } else {
                lastRequestAt = bench.now
                step = bench.next(.refused(hasSamePlacement: true), after: .milliseconds(400))
            }
        }
        #expect(lastRequestAt < bench.operation.deadline)
        #expect(bench.now >= bench.operation.deadline)
        #expect(bench.operation.deadline == Self.start + .seconds(2))
    }

    @Test func peerThatIsNotAuthoritativeLoadsOrFailsAtOnce() {
        #expect(Bench(.read(loads: true)).next(.notAuthoritative) == .load)
        #expect(Bench(.update).next(.notAuthoritative) == .fail)
    }

    @Test func throwingReadSharesDeadlineBetweenFailoverAndRejections() {
        let bench = Bench(.read(loads: false))
        _ = bench.next(.started)
        _ = bench.next(.unanswered(.closed))
        #expect(bench.next(.waited(wasSignalled: false)) == .readReplicas(of: Self.one))
        #expect(bench.next(.missedAtReplicas(wasOwnerConnected: true)) == .wait(for: Self.one, timeout: .seconds(2)))
        bench.owner = Self.two
        #expect(bench.next(.waited(wasSignalled: true), after: Self.second) == .send(Self.two))
        #expect(bench.next(.refused(hasSamePlacement: true), after: Self.second) == .load)
    }

    @Test func unsentWriteIsNotAmbiguous() {
        let bench = Bench(.write)
        _ = bench.next(.started)
        _ = bench.next(.unanswered(.unreachable))
        #expect(bench.next(.waited(wasSignalled: false), after: .seconds(2)) == .fail)
        #expect(!bench.operation.isAmbiguous)
    }

    @Test func waitingForUnresponsiveOwnerCountsAgainstDeadline() {
        let early = Bench(.write)
        let late = Bench(.write)
        for bench in [early, late] {
            _ = bench.next(.started)
        }
        #expect(early.next(.unanswered(.timedOut, mayHaveWritten: true), after: Self.second) == .wait(for: nil, timeout: .seconds(1)))
        #expect(early.next(.waited(wasSignalled: true)) == .send(Self.one))
        #expect(late.next(.unanswered(.timedOut, mayHaveWritten: true), after: .seconds(2)) == .fail)
    }

    /// A write may crash the peer that receives it. With unlimited retries, such a write could crash every peer in the cluster.
    @Test func writeIsSentAtMostThreeTimes() {
        let bench = Bench(.write)
        _ = bench.next(.started)
        for _ in 0..<2 {
            #expect(waitTime(bench.next(.unanswered(.closed, mayHaveWritten: true))) != nil)
            #expect(bench.next(.waited(wasSignalled: true)) == .send(Self.one))
        }
        #expect(bench.next(.unanswered(.closed, mayHaveWritten: true)) == .fail)
    }

    @Test func updateWithUnknownOutcomeIsNotResent() {
        for failure in [CallerOperation.TransportFailure.closed, .timedOut] {
            let bench = Bench(.update)
            _ = bench.next(.started)
            // The update's read has no side effects, so it can be retried.
            #expect(waitTime(bench.next(.unanswered(failure))) != nil)
            #expect(bench.next(.waited(wasSignalled: true)) == .send(Self.one))
            #expect(bench.next(.unanswered(failure, mayHaveWritten: true)) == .fail)
            #expect(bench.operation.isAmbiguous)
        }
    }

    @Test func conflictingUpdateIsRetriedUntilDeadline() {
        let bench = Bench(.update)
        _ = bench.next(.started)
        for _ in 0..<3 {
            #expect(bench.next(.conflict, after: Self.second / 2) == .send(Self.one))
        }
        #expect(bench.next(.conflict, after: Self.second / 2) == .fail)
    }

    @Test func tooLateResponseIsRetriedOnlyOnce() {
        let bench = Bench(.write)
        _ = bench.next(.started)
        #expect(bench.next(.tooLate) == .send(Self.one))
        #expect(bench.next(.tooLate) == .fail)
    }

    @Test func readTriesReplicasAndThenWaitsForSuccessor() {
        let bench = Bench(.read(loads: true))
        #expect(bench.next(.started) == .send(Self.one))
        #expect(bench.next(.unanswered(.closed)) == .wait(for: Self.one, timeout: .zero), "another connection may be available")
        #expect(bench.next(.waited(wasSignalled: false)) == .readReplicas(of: Self.one))
        #expect(bench.next(.missedAtReplicas(wasOwnerConnected: true)) == .wait(for: Self.one, timeout: .milliseconds(150)))
        #expect(bench.next(.waited(wasSignalled: false), after: .milliseconds(150)) == .load)
    }

    /// The replica misses because it has just begun its takeover. No further placement change would end a wait.
    @Test(arguments: [CallerOperation.TransportFailure.unreachable, .closed, .timedOut], [false, true])
    func readAsksASuccessorThatTookOverBeforeTheReplicasMissed(failure: CallerOperation.TransportFailure, loads: Bool) {
        let bench = Bench(.read(loads: loads))
        _ = bench.next(.started)
        var step = bench.next(.unanswered(failure))
        bench.owner = Self.two
        if case .wait = step {
            step = bench.next(.waited(wasSignalled: false))
        }
        #expect(step == .readReplicas(of: Self.one))
        #expect(bench.next(.missedAtReplicas(wasOwnerConnected: true)) == .send(Self.two))
    }

    @Test func readAsksTheSuccessorOfALongDisconnectedOwner() {
        let bench = Bench(.read(loads: false))
        _ = bench.next(.started)
        _ = bench.next(.unanswered(.timedOut))
        bench.owner = Self.two
        #expect(bench.next(.missedAtReplicas(wasOwnerConnected: false)) == .send(Self.two))
    }

    @Test func successorDoesNotExtendTheDeadlineOfARead() {
        let bench = Bench(.read(loads: false))
        _ = bench.next(.started)
        _ = bench.next(.unanswered(.timedOut), after: .seconds(2))
        bench.owner = Self.two
        #expect(bench.next(.missedAtReplicas(wasOwnerConnected: true)) == .load)
    }

    @Test(arguments: [CallerOperation.Outlook.normal, .otherMemberAvoided, .ownerAvoided, .cutOff], [false, true])
    func outlookDecidesHowLongARefusedWriteIsRetried(outlook: CallerOperation.Outlook, hasFallback: Bool) {
        let bench = Bench(.write, hasFallback: hasFallback)
        var step = bench.next(.started)
        bench.outlook = outlook
        while step != .fail {
            if let time = waitTime(step) {
                step = bench.next(.waited(wasSignalled: false), after: time)
            } else {
                step = bench.next(.refused(hasSamePlacement: true))
            }
        }
        let expected: TimeSpan =
            switch (outlook, hasFallback) {
            case (.cutOff, _), (.ownerAvoided, true):
                .zero
            case (.otherMemberAvoided, true):
                .milliseconds(150)
            default:
                .seconds(2)
            }
        #expect(bench.now - Self.start == expected)
    }

    @Test func readWithLoaderDoesNotWaitForSuccessorOfUnresponsiveOwner() {
        for loads in [false, true] {
            let bench = Bench(.read(loads: loads))
            _ = bench.next(.started)
            #expect(bench.next(.unanswered(.timedOut)) == .readReplicas(of: Self.one))
            #expect(bench.next(.missedAtReplicas(wasOwnerConnected: true)) == (loads ? .load : .wait(for: nil, timeout: .seconds(2))))
            if !loads {
                #expect(bench.next(.waited(wasSignalled: false), after: .seconds(2)) == .load)
            }
        }
        let bench = Bench(.read(loads: false))
        _ = bench.next(.started)
        _ = bench.next(.unanswered(.timedOut))
        #expect(bench.next(.missedAtReplicas(wasOwnerConnected: false)) == .load, "the owner has been unreachable for too long")
    }

    @Test func operationTerminatesForEveryKindOfResponse() {
        let events: [CallerOperation.Event] = [
            .refused(hasSamePlacement: true), .refused(hasSamePlacement: false), .conflict, .missedAtReplicas(wasOwnerConnected: true),
            .unanswered(.unreachable), .unanswered(.closed), .unanswered(.timedOut),
        ]
        for kind in [CallerOperation.Kind.read(loads: true), .read(loads: false), .write, .update] {
            for event in events {
                let bench = Bench(kind)
                var step = bench.next(.started)
                var steps = 0
                while step != .load, step != .fail {
                    steps += 1
                    if steps > 5_000 {
                        Issue.record("\(kind) continues after \(event)")
                        break
                    }
                    if let time = waitTime(step) {
                        step = bench.next(.waited(wasSignalled: false), after: time)
                    } else if case .readReplicas = step {
                        step = bench.next(.missedAtReplicas(wasOwnerConnected: true), after: .milliseconds(1))
                    } else {
                        step = bench.next(event, after: .milliseconds(1))
                    }
                }
            }
            let bench = Bench(kind)
            bench.owner = nil
            let step = bench.next(.started)
            #expect(step == .load || step == .fail)
        }
    }
}
