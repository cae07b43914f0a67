import PeerCacheCore
import PeerCacheMembership

import PeerCacheSimulation
import Testing
import PeerCacheTestTraits

/// Tests duplicate connections, redialling and dial limits. The machine under test has ID 5.
@Suite(.parallel) struct GossipConnectionTests {
    private let peer = GossipBench.record(7)  // Its ID is above 5, so the machine dials it without delay.

    /// Connects a machine to `peer`, so that its next dial can only be a redial.
    private func connectWithoutProbes() throws -> (GossipBench, ConnectionID) {
        var configuration = GossipConfiguration()
        configuration.period = .seconds(60)
        configuration.freshDialsMax = 0  // Prevents probes from dialling.
        let bench = try GossipBench(configuration: configuration)
        let connection = bench.accept(peer)
        // The machine dials the advertised address twice to check it.
        for id in 1...2 as ClosedRange<ConnectionID> {
            _ = bench.handle(.connection(id, .timedOut))
        }
        return (bench, connection)
    }

    @Test func newMemberIsAnnouncedAndSynced() throws {
        let bench = try GossipBench()
        _ = bench.accept(GossipBench.record(3))
        _ = bench.advance(by: .milliseconds(20))
        #expect(
            bench.handle(.discovered([peer.address], failed: false)).dialIDs.last == 2,
            "dial 1 was a dial-back to the address of peer 3"
        )
        let effects = bench.handle(.connection(2, .established(peer)))
        let digests = effects.filter {
            if case .send(.digest, peer.id, 2) = $0 {
                true
            } else {
                false
            }
        }
        #expect(effects.events == [.joined(peer)])
        #expect(digests.count == 1)
        let gossiped = effects.claims(3).filter { $0.id == peer.id }
        #expect(gossiped.map(\.record) == [peer], "the record is gossiped immediately")
        #expect(bench.machine.connection(to: peer.id) == 2)
    }

    @Test(arguments: [3, 7] as [UInt64]) func connectionDialledByLowerIDSurvives(other: UInt64) throws {
        let bench = try GossipBench()
        let record = GossipBench.record(other)
        let outbound = try #require(bench.handle(.discovered([record.address], failed: false)).dialIDs.first)
        let inbound = bench.accept(record)
        let effects = bench.handle(.connection(outbound, .established(record)))
        // A duplicate connection is closed only by the peer that dialled it, so the machine never closes the inbound one.
        #expect(effects.contains(.close(outbound, .duplicate)) == (other < 5))
        #expect(!effects.contains(.close(inbound, .duplicate)))
    }

    @Test func brokenConnectionIsRedialledWithinTwentyMilliseconds() throws {
        let bench = try GossipBench()
        let connection = bench.accept(peer)
        for id in bench.advance(by: .milliseconds(10)).dialIDs {
            _ = bench.handle(.connection(id, .timedOut))
        }
        _ = bench.handle(.connection(connection, .resetByPeer))
        let broken = bench.now
        let first = try #require(bench.nextDial())
        #expect(first.address == peer.address)
        #expect(first.expecting == peer.id)
        #expect(bench.now - broken <= .milliseconds(21))
    }

    @Test func backoffDoublesUpToFiveSeconds() throws {
        let bench = try GossipBench()
        _ = bench.handle(.discovered([peer.address], failed: false))
        var id: ConnectionID = 1
        var waits: [Duration] = []
        for _ in 0..<12 {
            _ = bench.handle(.connection(id, .timedOut))
            let failed = bench.now
            id = try #require(bench.nextDial()).id
            waits.append(bench.now - failed)
        }
        #expect(waits[0] >= .milliseconds(20))
        #expect(waits[0] <= .milliseconds(26))
        #expect(waits[3] >= .milliseconds(160))
        #expect(waits[3] <= .milliseconds(201))
        #expect(waits[11] >= .seconds(5))
        #expect(waits[11] <= .milliseconds(6_251))
    }

    @Test func newConnectionReplacesUnresponsiveOne() throws {
        let bench = try GossipBench()
        // The machine would normally prefer this connection to a second one, because member 3 dialled it and has the lower ID. Here,
        // however, the connection is unresponsive.
        let stuck = bench.accept(GossipBench.record(3))
        let effects = bench.advance(by: .milliseconds(1_400))
        let dial = try #require(effects.dialIDs.last)
        #expect(!effects.pings(3).isEmpty)
        #expect(bench.handle(.connection(dial, .established(GossipBench.record(3)))).contains(.close(stuck, .replaced)))
        #expect(bench.machine.connection(to: GossipBench.id(3)) == dial)
    }

    /// A member's probes keep dialling while this peer is paused, so the handshakes complete together. The member then closes all of the
    /// new connections, and keeps the first.
    @Test func dialsThatWaitedDuringAPauseDoNotDisplaceTheConnection() throws {
        let bench = try GossipBench()
        let first = bench.accept(peer)
        for number in 1...GossipConfiguration().freshDialsMax {
            let effects = bench.handle(.connection(first + ConnectionID(number), .established(peer)))
            #expect(!effects.contains(.close(first, .replaced)))
        }
    }

    @Test func memberThatClosesNoDuplicatesLosesItsOldestConnections() throws {
        let bench = try GossipBench()
        let first = bench.accept(peer)
        let ids = Array(first..<first + 40)
        let effects = ids.dropFirst().flatMap { bench.handle(.connection($0, .established(peer))) }
        let open = ids.filter { !effects.contains(.close($0, .replaced)) }
        #expect(open == ids.suffix(16))
    }

    /// Two peers can disagree on whether a connection is stuck. Each then closes the connection that the other one keeps.
    @Test func lastConnectionClosedAsDuplicateIsRedialledPromptly() throws {
        let (bench, connection) = try connectWithoutProbes()
        _ = bench.advance(by: .milliseconds(200))
        _ = bench.handle(.connection(connection, .closedByPeer(.duplicate)))
        let closedAt = bench.now
        #expect(try #require(bench.nextDial()).expecting == peer.id)
        #expect(bench.now - closedAt <= .milliseconds(41))
    }

    @Test func goodbyeDoesNotOpenCrashVote() throws {
        let bench = try GossipBench()
        let duplicate = bench.accept(peer)
        let before = bench.advance(by: .milliseconds(10)).dialIDs
        for id in before {
            _ = bench.handle(.connection(id, .timedOut))
        }
        let effects = bench.handle(.connection(duplicate, .closedByPeer(.duplicate)))
        #expect(effects.traces.isEmpty, "no crash vote starts")
        let leaving = bench.accept(peer)
        #expect(bench.handle(.connection(leaving, .closedByPeer(.leaving))).events == [.left(peer.id)])
        #expect(bench.advance(by: .seconds(20)).dialled.isEmpty)
    }

    /// The machine closes its outbound connection to member 3 because the connection is a duplicate. Member 3 has not noticed yet, and
    /// sends its goodbye on that connection.
    @Test func leavingGoodbyeOnClosedDuplicateMarksMemberLeft() throws {
        let bench = try GossipBench()
        let outbound = try #require(bench.handle(.discovered([GossipBench.record(3).address], failed: false)).dialIDs.first)
        let inbound = bench.accept(GossipBench.record(3))
        let effects = bench.handle(.connection(outbound, .established(GossipBench.record(3))))
        #expect(effects.contains(.close(outbound, .duplicate)))
        #expect(bench.handle(.connection(outbound, .closedByPeer(.leaving))).events == [.left(GossipBench.id(3))])
        #expect(bench.handle(.connection(inbound, .closedByPeer(nil))).events.isEmpty)
    }

    /// The machine closes a duplicate connection. The other peer may send a request on that connection before it notices the close.
    @Test func requestOnClosedDuplicateIsAnswered() throws {
        let bench = try GossipBench()
        let outbound = try #require(bench.handle(.discovered([GossipBench.record(3).address], failed: false)).dialIDs.first)
        _ = bench.accept(GossipBench.record(3))
        #expect(bench.handle(.connection(outbound, .established(GossipBench.record(3)))).contains(.close(outbound, .duplicate)))
        let answers = bench.handle(.message(.fetch([GossipBench.id(5)]), from: GossipBench.id(3), on: outbound)).sent(to: 3)
        #expect(answers.contains { $0.isTable })
        #expect(
            bench.handle(.message(.fetch([GossipBench.id(5)]), from: GossipBench.id(4), on: outbound)).isEmpty,
            "a message from another peer is ignored"
        )
    }

    /// The machine requests a member's record, and the connection closes before the response arrives. The next summary must trigger a new
    /// request immediately.
    @Test func fetchIsRetriedAfterConnectionCloses() throws {
        let bench = try GossipBench()
        let entry = TableSummary.Entry(id: GossipBench.id(9), incarnation: 1, status: .alive)
        func fetches(on connection: ConnectionID) -> Bool {
            let all = (first: PeerID(high: 0, low: 0), last: PeerID(high: .max, low: .max))
            let summary = TableSummary(from: all.first, through: all.last, entries: [entry], isComplete: false, cutoff: .zero)
            return bench.handle(.message(.summary(summary), from: peer.id, on: connection)).sent(to: 7).contains(.fetch([entry.id]))
        }
        let first = bench.accept(peer)
        #expect(fetches(on: first))
        #expect(!fetches(on: first))
        _ = bench.handle(.connection(first, .closedByPeer(.duplicate)))
        #expect(fetches(on: bench.accept(peer)))
    }

    /// The delay must grow, because a protocol error is likely to recur as soon as the peers reconnect.
    @Test func redialDelayDoublesAfterEachProtocolError() throws {
        let (bench, first) = try connectWithoutProbes()
        var connection = first
        for pause in [1, 2, 4, 8] {
            let before = bench.now
            #expect(bench.handle(.connection(connection, .closedByPeer(.protocolError))).traces.isEmpty, "no crash vote starts")
            connection = try #require(bench.nextDial()).id
            #expect(bench.now - before >= .seconds(pause))
            #expect(bench.now - before < .milliseconds(pause * 1000 + 30))
            _ = bench.handle(.connection(connection, .established(peer)))
        }
    }

    @Test func leavingPeerIsNotAccused() throws {
        let bench = try GossipBench()
        let connection = bench.accept(peer)
        let leaving = MemberUpdate(Member(GossipBench.record(7, incarnation: 2), status: .leaving), withRecord: false)
        let effects = bench.handle(.message(.updates(placement: 0, [leaving]), from: peer.id, on: connection))
        #expect(effects.events == [.leaving(peer.id)])
        #expect(bench.machine.snapshot().placed.map(\.id) == [GossipBench.id(5)])
        #expect(bench.handle(.connection(connection, .resetByPeer)).traces.isEmpty)
        for _ in 0..<5 {
            let dial = try #require(bench.nextDial())
            let refused = bench.handle(.connection(dial.id, .refused))
            #expect(refused.events.isEmpty)
            #expect(refused.traces.isEmpty)
        }
    }

    @Test func pausedPeerDoesNotSuspectMembers() throws {
        let bench = try GossipBench()
        let connection = bench.accept(peer)
        _ = bench.handle(.connection(connection, .timedOut))
        bench.now = bench.now + .seconds(30)
        let effects = bench.handle(.tick)
        #expect(effects.events.isEmpty)
        #expect(bench.status(7) == .alive)
        #expect(
            effects.traces.contains {
                if case .stoodStill = $0 {
                    true
                } else {
                    false
                }
            }
        )
        #expect(bench.advance(by: .milliseconds(999)).events.isEmpty)
    }

    /// The host is suspended while a suspicion, a crash vote, dials and a relay are in progress. The machine catches up in one tick.
    @Test(arguments: [Duration.seconds(36_000), .seconds(36_000_000)]) func oneTickRecoversFromLongHostSuspension(pause: Duration) throws {
        let bench = try GossipBench()
        let others = (10..<40).map { GossipBench.record($0) }
        let connections = others.map { bench.accept($0) }
        _ = bench.handle(.discovered((50..<80).map(GossipNetwork.address), failed: false))
        _ = bench.handle(.connection(connections[0], .resetByPeer))
        let claim = MemberUpdate(Member(others[1], status: .suspect), accuser: 12, withRecord: false)
        _ = bench.handle(.message(.updates(placement: 0, [claim]), from: others[2].id, on: connections[2]))
        _ = bench.handle(.message(.relay(sequence: 1, target: others[4].id, updates: []), from: others[3].id, on: connections[3]))
        _ = bench.advance(by: .milliseconds(350))
        #expect(bench.status(11) == .suspect)
        #expect(!bench.machine.isQuiescent)

        let passed = TimeSpan(pause)
        bench.now = Instant(monotonic: bench.now.monotonic + passed, reading: bench.now.reading.later(by: passed.roundedDownToMilliseconds))
        let effects = bench.handle(.tick)
        #expect(effects.count < 200)
        #expect(
            effects.traces.contains {
                if case .stoodStill = $0 {
                    true
                } else {
                    false
                }
            }
        )
        #expect(effects.events.isEmpty, "no member is suspected or declared dead")
        #expect(try #require(bench.machine.nextDeadline) > bench.now)
        let ticks = (0..<1_000).prefix { _ in
            guard let due = bench.machine.nextDeadline, due < bench.now + .milliseconds(1) else { return false }
            bench.now = due
            return bench.handle(.tick).count < 200
        }
        #expect(ticks.count < 10, "no timer fires repeatedly")
    }

    @Test func dialsInFlightAreBounded() throws {
        var configuration = GossipConfiguration()
        configuration.dialsMax = 4
        let bench = try GossipBench(configuration: configuration)
        let connection = bench.accept(GossipBench.record(1))
        let members = (10..<40).map { Member(GossipBench.record($0), status: .alive) }
        _ = bench.handle(.message(.sync(members), from: GossipBench.id(1), on: connection))
        #expect(bench.advance(by: .milliseconds(500)).dialled.count <= 4)
        // The transport never reports the results, so the dials expire and new ones can start.
        #expect(bench.advance(by: .seconds(8)).dialled.count >= 4)
    }

    /// Members wait in a queue to be dialled. If a member connects to the machine while it is in the queue, the machine does not dial it.
    @Test(arguments: 0..<6) func dialQueueSkipsMembersThatHaveConnected(unconnected: Int) throws {
        var configuration = GossipConfiguration()
        configuration.dialsMax = 4
        let bench = try GossipBench(configuration: configuration)
        let connection = bench.accept(GossipBench.record(1))
        for id: ConnectionID in 1...2 {
            _ = bench.handle(.connection(id, .timedOut))
        }  // Fails the address checks for member 1.
        let members = (10..<20).map { GossipBench.record($0) }
        let table = GossipMessage.sync(members.map { Member($0, status: .alive) })
        var effects = bench.handle(.message(table, from: GossipBench.id(1), on: connection))
        effects += bench.advance(by: .milliseconds(150))
        let waiting = members.filter { !effects.dialled.contains($0.address) }
        #expect(effects.dialled.count == 4)
        #expect(waiting.count == 6)
        for (index, member) in waiting.enumerated() where index != unconnected {
            _ = bench.accept(member)
        }
        let freed = bench.handle(.connection(try #require(effects.dialIDs.last), .timedOut)) + bench.advance(by: .milliseconds(1))
        #expect(freed.dialled == [waiting[unconnected].address])
    }

    @Test func unknownConnectionsAndStaleTicksAreIgnored() throws {
        let bench = try GossipBench()
        let connection = bench.accept(peer)
        for evidence in [GossipMachine.ConnectionOutcome.refused, .resetByPeer, .closedByPeer(nil), .timedOut, .foreign(.secret)] {
            #expect(bench.handle(.connection(99, evidence)).isEmpty)
        }
        #expect(bench.handle(.tick).isEmpty)
        #expect(bench.handle(.tick).isEmpty)
        #expect(bench.handle(.connection(connection, .established(peer))).isEmpty)
        bench.now = .zero  // The time may go backwards by any amount.
        #expect(bench.handle(.tick).isEmpty)
    }
}
