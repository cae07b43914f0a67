import PeerCacheCore
import PeerCacheMembership
import Testing
import PeerCacheTestTraits

/// Tests crash votes (membership.md, "Crashes"). The machine under test has ID 5, and the connection to member 7 breaks.
@Suite(.parallel) struct GossipCrashVoteTests {
    private let peer = GossipBench.record(7)

    private func bench(_ others: [UInt64]) throws -> (GossipBench, [UInt64: ConnectionID]) {
        let bench = try GossipBench()
        var connections: [UInt64: ConnectionID] = [:]
        for number in others {
            connections[number] = bench.accept(GossipBench.record(number))
        }
        for id in bench.advance(by: .seconds(1), answering: others).dialIDs {
            _ = bench.handle(.connection(id, .timedOut))
        }
        _ = bench.advance(by: .seconds(20), answering: others)
        return (bench, connections)
    }

    /// Advances the time while every dial is refused and `others` respond to probes.
    private func refuse(_ bench: GossipBench, answering others: [UInt64], for duration: Duration) -> [GossipMachine.Effect] {
        var effects: [GossipMachine.Effect] = []
        for _ in 0..<Int(duration.nanosecondsSaturating / 10_000_000) {
            var fresh = bench.advance(by: .milliseconds(10), answering: others)
            for id in fresh.dialIDs {
                fresh += bench.handle(.connection(id, .refused))
            }
            effects += fresh
        }
        return effects
    }

    /// Resets the connection to member 7. The machine then checks its own connectivity by pinging other members, and `others` respond.
    private func breakConnection(
        _ bench: GossipBench,
        _ connections: [UInt64: ConnectionID],
        answering others: [UInt64]
    )
        -> [GossipMachine.Effect]
    {
        bench.answer(bench.handle(.connection(connections[7] ?? 0, .resetByPeer)), of: others)
    }

    private func vote(
        _ bench: GossipBench,
        _ from: UInt64,
        _ connections: [UInt64: ConnectionID],
        _ step: Accusation.Step = .vote
    )
        -> [GossipMachine.Effect]
    {
        let message = GossipMessage.accusation(Accusation(step, peer.id, incarnation: 1))
        return bench.handle(.message(message, from: GossipBench.id(from), on: connections[from] ?? 0))
    }

    @Test func twoWatchersRefusedForHalfASecondConfirmCrash() throws {
        let (bench, connections) = try bench([3, 7, 8])
        let broken = breakConnection(bench, connections, answering: [3, 8])
        #expect(broken.traces == [.caseOpened(peer.id)], "a broken connection is not a vote")
        #expect(broken.events.isEmpty, "a broken connection is not a vote")
        let first = refuse(bench, answering: [3, 8], for: .milliseconds(450))
        #expect(first.events == [.suspected(peer.id)])
        #expect(first.accusations.contains(Accusation(.accuse, peer.id, incarnation: 1)))
        #expect(!first.accusations.contains(Accusation(.vote, peer.id, incarnation: 1)), "not before 500 ms")
        let second = refuse(bench, answering: [3, 8], for: .milliseconds(200))
        #expect(second.accusations.contains(Accusation(.vote, peer.id, incarnation: 1)), "one vote does not declare a member dead")
        #expect(second.events.isEmpty, "one vote does not declare a member dead")
        #expect(vote(bench, 3, connections).events == [.dead(peer.id, cause: .crashed)])
    }

    @Test func clusterOfThreeNeedsBothVotes() throws {
        let (bench, connections) = try bench([3, 7])
        _ = breakConnection(bench, connections, answering: [3])
        #expect(refuse(bench, answering: [3], for: .milliseconds(900)).events == [.suspected(peer.id)])
        #expect(vote(bench, 3, connections).events == [.dead(peer.id, cause: .crashed)])
    }

    @Test func clusterOfTwoConfirmsCrashAfterOneSecond() throws {
        let (bench, connections) = try bench([7])
        _ = breakConnection(bench, connections, answering: [])
        #expect(refuse(bench, answering: [], for: .milliseconds(950)).events == [.suspected(peer.id), .isolated])
        #expect(refuse(bench, answering: [], for: .milliseconds(200)).events == [.dead(peer.id, cause: .crashed)])
    }

    /// Refutations raise the health score, as they do when a split has just ended.
    @Test func clusterOfTwoConfirmsCrashDespiteABadHealthScore() throws {
        let (bench, connections) = try bench([7])
        let connection = try #require(connections[7])
        for _ in 0..<4 {
            let me = try #require(bench.machine.snapshot().member(GossipBench.id(5)))
            let suspicion = MemberUpdate(Member(me.record, status: .suspect), withRecord: false)
            _ = bench.handle(.message(.updates(placement: 0, [suspicion]), from: peer.id, on: connection))
        }
        try #require(bench.machine.healthScore > 1)
        _ = breakConnection(bench, connections, answering: [])
        #expect(refuse(bench, answering: [], for: .milliseconds(1_200)).events.contains(.dead(peer.id, cause: .crashed)))
    }

    /// A firewall that answers with ICMP errors refuses new connections, but lets the open one run into its timeout.
    @Test(arguments: [nil, GossipMachine.ConnectionOutcome.timedOut, .refused])
    func refusalsConfirmNoCrashUnlessTheMemberHasClosedItsConnection(outcome: GossipMachine.ConnectionOutcome?) throws {
        let (bench, connections) = try bench([7])
        var effects: [GossipMachine.Effect] = []
        if let outcome {
            effects = bench.handle(.connection(try #require(connections[7]), outcome))
        }
        effects += refuse(bench, answering: [], for: .seconds(60))
        #expect(effects.events.contains(.dead(peer.id, cause: .silent)))
        #expect(!effects.events.contains(.dead(peer.id, cause: .crashed)))
    }

    /// If no member responds to a watcher, the watcher itself may be cut off from the cluster.
    @Test func isolatedWatcherDoesNotVote() throws {
        let (bench, connections) = try bench([3, 7, 8])
        _ = breakConnection(bench, connections, answering: [])
        let effects = refuse(bench, answering: [], for: .milliseconds(900))
        #expect(!effects.accusations.contains(Accusation(.vote, peer.id, incarnation: 1)))
        #expect(vote(bench, 3, connections).events.isEmpty)
    }

    @Test func responseCancelsCrashVoteAndSendsObjection() throws {
        let (bench, connections) = try bench([3, 7, 8])
        _ = breakConnection(bench, connections, answering: [3, 8])
        _ = refuse(bench, answering: [3, 8], for: .milliseconds(300))
        // A completed handshake does not prove that the member is alive, because the member may have died right after sending its part. The
        // machine therefore pings the member on the new connection.
        let connected = bench.handle(.connection(GossipMachine.inbound(50), .established(peer)))
        #expect(!connected.traces.contains(.caseClosed(peer.id)))
        #expect(connected.accusations.isEmpty)
        let answered = bench.answer(connected, of: [7])
        #expect(answered.traces.contains(.caseClosed(peer.id)))
        #expect(answered.accusations.contains(Accusation(.objection, peer.id, incarnation: 1)))
        // For the next 30 s, the machine starts no new crash vote about this member.
        #expect(bench.handle(.connection(GossipMachine.inbound(50), .resetByPeer)).traces.isEmpty)
        _ = vote(bench, 3, connections)
        _ = vote(bench, 8, connections)
        #expect(refuse(bench, answering: [3, 8], for: .milliseconds(1_500)).events.isEmpty)
    }

    @Test func objectionCancelsCrashVote() throws {
        let (bench, connections) = try bench([3, 7, 8])
        _ = breakConnection(bench, connections, answering: [3, 8])
        _ = refuse(bench, answering: [3, 8], for: .milliseconds(700))
        #expect(vote(bench, 8, connections, .objection).traces == [.caseClosed(peer.id)])
        #expect(vote(bench, 3, connections).events.isEmpty)
        #expect(bench.status(7) == .suspect)
    }

    @Test func higherIncarnationCancelsCrashVote() throws {
        let (bench, connections) = try bench([3, 7, 8])
        _ = breakConnection(bench, connections, answering: [3, 8])
        _ = refuse(bench, answering: [3, 8], for: .milliseconds(700))
        let back = MemberUpdate(Member(GossipBench.record(7, incarnation: 2), status: .alive), withRecord: false)
        let effects = bench.handle(.message(.updates(placement: 0, [back]), from: GossipBench.id(3), on: try #require(connections[3])))
        #expect(effects.events == [.refuted(peer.id)])
        #expect(vote(bench, 3, connections).events.isEmpty, "the vote is for incarnation 1")
    }

    @Test func dialTimeoutsDoNotCountAsRejections() throws {
        let (bench, connections) = try bench([3, 7, 8])
        _ = breakConnection(bench, connections, answering: [3, 8])
        var events: [MembershipEvent] = []
        for _ in 0..<90 {
            let fresh = bench.advance(by: .milliseconds(10), answering: [3, 8])
            events += fresh.events
            for id in fresh.dialIDs {
                events += bench.handle(.connection(id, .timedOut)).events
            }
        }
        #expect(events.isEmpty || events == [.suspected(peer.id)])
        #expect(vote(bench, 3, connections).events.isEmpty)
    }

    @Test func connectedWatcherPingsAccusedMemberAndObjects() throws {
        let (bench, connections) = try bench([3, 7, 8])
        let accused = vote(bench, 3, connections, .accuse)
        let question = try #require(accused.pings(7).first)
        let ack = GossipMessage.ack(sequence: question.sequence, placement: 0, updates: [])
        let answered = bench.handle(.message(ack, from: peer.id, on: try #require(connections[7])))
        #expect(answered.accusations.contains(Accusation(.objection, peer.id, incarnation: 1)))
    }
}
