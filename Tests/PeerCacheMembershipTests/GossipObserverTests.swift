import PeerCacheCore
import Testing
import PeerCacheTestTraits

@testable import PeerCacheMembership

/// Tests both sides of the observer protocol. The machine under test has ID 5. Peer 3 is a member, and peer 20 is an observer.
@Suite(.parallel) struct GossipObserverTests {
    private let peer = GossipBench.record(3)
    private let observer = GossipBench.id(20)
    private let connection = GossipMachine.inbound(99)

    private static var observing: GossipConfiguration {
        var configuration = GossipConfiguration()
        configuration.isObserver = true
        return configuration
    }

    private func digest(_ machine: GossipMachine, cutoff: UInt64) -> GossipMessage {
        .digest(TableDigest(low: machine.snapshot().digest, high: 0, cutoff: ClockReading(rawValue: cutoff)))
    }

    @Test func memberServesObserverWithoutKeepingState() throws {
        let bench = try GossipBench()
        _ = bench.accept(peer)
        let before = bench.machine.snapshot()
        let question = GossipMessage.digest(TableDigest(low: 1, high: 2, cutoff: .zero))
        let effects = bench.handle(.observer(observer, question, on: connection))
        guard case .send(.summary(let summary), observer, connection)? = effects.first else {
            Issue.record("\(effects)")
            return
        }
        #expect(summary.entries.map(\.id) == [peer.id, GossipBench.id(5)])
        #expect(summary.isComplete)
        let fetched = bench.handle(.observer(observer, .fetch([peer.id, observer]), on: connection))
        #expect(fetched == [.send(.sync([Member(peer, status: .alive)]), to: observer, on: connection)])
        #expect(bench.machine.snapshot().members == before.members)
        #expect(bench.machine.connection(to: observer) == nil)
        #expect(
            !bench.advance(by: .seconds(5), answering: [3]).contains {
                if case .send(_, observer, _) = $0 {
                    true
                } else {
                    false
                }
            }
        )
    }

    @Test func otherMessagesFromObserverAreIgnored() throws {
        let bench = try GossipBench()
        _ = bench.accept(peer)
        let dead = Member(peer, status: .dead, cause: .crashed, since: bench.now.reading)
        let messages: [GossipMessage] = [
            .updates(placement: 0, [MemberUpdate(dead, withRecord: true)]), .sync([dead]),
            .accusation(Accusation(.vote, peer.id, incarnation: 1)), .ping(sequence: 1, placement: 0, updates: []),
        ]
        for message in messages {
            #expect(!GossipMachine.isAllowedFromObserver(message))
            #expect(bench.handle(.observer(observer, message, on: connection)).isEmpty)
        }
        #expect(bench.status(3) == .alive)
    }

    /// An observer is not in any member table, including its own. It polls once per second and sends nothing else.
    @Test func observerSendsOnlyDigestsAndFetches() throws {
        let bench = try GossipBench(configuration: Self.observing)
        let dial = try #require(bench.handle(.discovered([peer.address], failed: false)).dialIDs.first)
        let connected = bench.handle(.connection(dial, .established(peer)))
        #expect(connected.events == [.joined(peer)])
        #expect(bench.machine.snapshot().members == [Member(peer, status: .alive)])
        var effects = connected
        let others = (6...9).map { Member(GossipBench.record($0), status: .alive) }
        effects += bench.handle(.message(.sync(others), from: peer.id, on: dial))
        let suspected = Member(GossipBench.record(6), status: .suspect)
        effects += bench.handle(.message(.sync([suspected]), from: peer.id, on: dial))
        effects += bench.advance(by: .seconds(10))
        let dead = Member(GossipBench.record(7), status: .dead, cause: .crashed, since: bench.now.reading)
        let synced = bench.handle(.message(.sync([dead]), from: peer.id, on: dial))
        #expect(synced.events == [.dead(GossipBench.id(7), cause: .crashed)], "an observer has no vote, so it does not verify")
        effects += synced + bench.advance(by: .seconds(10)) + bench.handle(.command(.leave)) + bench.handle(.command(.stopped))
        let sent = effects.compactMap {
            if case .send(let message, _, _) = $0 {
                message
            } else {
                nil
            }
        }
        #expect(sent.allSatisfy(GossipMachine.isAllowedFromObserver))
        #expect(sent.count >= 20, "one request per second")
        #expect(
            !effects.events.contains {
                if case .suspected = $0 {
                    true
                } else {
                    false
                }
            }
        )
    }

    @Test func observerKeepsTwoConnectionsAndDialsOnDemand() throws {
        let bench = try GossipBench(configuration: Self.observing)
        let dial = try #require(bench.handle(.discovered([peer.address], failed: false)).dialIDs.first)
        _ = bench.handle(.connection(dial, .established(peer)))
        let others = (6...9).map { Member(GossipBench.record($0), status: .alive) }
        _ = bench.handle(.message(.sync(others), from: peer.id, on: dial))
        let second = try #require(bench.nextDial())
        let chosen = try #require(others.first { $0.record.address == second.address })
        _ = bench.handle(.connection(second.id, .established(chosen.record)))
        #expect(bench.advance(by: .seconds(5)).dialled.isEmpty, "two connections are enough")
        let wanted = try #require(others.last { $0.record.id != chosen.record.id }).record
        #expect((bench.handle(.command(.connect(to: wanted.id))) + bench.advance(by: .milliseconds(1))).dialled == [wanted.address])
        // When both connections break at once, the observer dials again.
        _ = bench.handle(.connection(dial, .resetByPeer))
        _ = bench.handle(.connection(second.id, .resetByPeer))
        #expect(bench.advance(by: .seconds(2)).dialled.count >= 2)
    }

    /// A member that the observer knows is missing from the summaries that the observer receives. This can happen if the whole cluster was
    /// replaced while the observer was disconnected.
    @Test func observerDropsMembersMissingFromSummaries() throws {
        let bench = try GossipBench(configuration: Self.observing)
        let dial = try #require(bench.handle(.discovered([peer.address], failed: false)).dialIDs.first)
        _ = bench.handle(.connection(dial, .established(peer)))
        let members = [peer, GossipBench.record(7)].map { Member($0, status: .alive) }
        _ = bench.handle(.message(.sync(members), from: peer.id, on: dial))
        let list = TableSummary(
            from: PeerID(high: 0, low: 0),
            through: PeerID(high: .max, low: .max),
            entries: [TableSummary.Entry(id: peer.id, incarnation: peer.incarnation, status: .alive)],
            isComplete: true,
            cutoff: .zero
        )
        let answer = bench.handle(.message(.summary(list), from: peer.id, on: dial))
        #expect(
            !answer.contains {
                if case .send = $0 {
                    true
                } else {
                    false
                }
            },
            "an observer has no records to send"
        )
        #expect(bench.status(7) == .alive)
        _ = bench.advance(by: .seconds(6), answering: [3])
        _ = bench.handle(.message(.summary(list), from: peer.id, on: dial))
        #expect(bench.status(7) == nil)
        #expect(bench.status(3) == .alive)
        #expect(!bench.machine.links.contains(GossipBench.id(7)))
        #expect(bench.machine.originTags[GossipBench.id(7).originTag] == nil)
    }

    /// The observer knows of a member that died at time 15. The peer that the observer polls reports a purge cutoff. The observer must
    /// purge the dead member only if that cutoff is later than 15.
    @Test(arguments: [UInt64(10), 20]) func observerAdoptsPeersPurgeCutoff(cutoff: UInt64) throws {
        let bench = try GossipBench(configuration: Self.observing)
        let dial = try #require(bench.handle(.discovered([peer.address], failed: false)).dialIDs.first)
        _ = bench.handle(.connection(dial, .established(peer)))
        let dead = Member(GossipBench.record(7), status: .dead, cause: .crashed, since: ClockReading(rawValue: 15))
        _ = bench.handle(.message(.sync([dead]), from: peer.id, on: dial))
        let remote = GossipMessage.digest(TableDigest(low: 1, high: 2, cutoff: ClockReading(rawValue: cutoff)))
        let replies = bench.handle(.message(remote, from: peer.id, on: dial))
        #expect(bench.status(7) == (cutoff > 15 ? nil : .dead))
        guard
            case .send(.digest(let local), peer.id, _)? = replies.first(where: {
                if case .send = $0 {
                    true
                } else {
                    false
                }
            })
        else {
            Issue.record("\(replies)")
            return
        }
        #expect(local.cutoff.rawValue == cutoff)
    }
}
