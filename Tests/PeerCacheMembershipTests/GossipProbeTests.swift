import PeerCacheCore
import PeerCacheMembership
import Testing
import PeerCacheTestTraits

/// Tests probes and suspicions (membership.md, "Failure detection"). The machine under test has ID 5.
@Suite(.parallel) struct GossipProbeTests {
    private let peer = GossipBench.record(7)

    /// Returns a bench with connected members, after the address checks and the initial gossip have finished.
    private func bench(
        _ others: [UInt64],
        _ configuration: GossipConfiguration = GossipConfiguration()
    ) throws
        -> (GossipBench, [UInt64: ConnectionID])
    {
        let bench = try GossipBench(configuration: configuration)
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

    @Test func probePingsThreeTimesThenRelaysAndDials() throws {
        let (bench, _) = try bench([3, 7, 8, 9])
        var target: UInt64?
        var seen: [Duration] = []
        var relayed: [(Duration, UInt64)] = []
        var dials: [Duration] = []
        var start = bench.now
        for _ in 0..<400 where target == nil || bench.now - start < .milliseconds(980) {
            let effects = bench.advance(by: .milliseconds(5))
            for number in [3, 7, 8, 9] as [UInt64] where !effects.pings(number).isEmpty {
                if target == nil {
                    target = number
                    start = bench.now
                }
                if target == number {
                    seen.append(bench.now - start)
                }
            }
            if target != nil {
                dials += effects.dialIDs.map { _ in bench.now - start }
            }
            relayed += effects.relays.map { (bench.now - start, $0.to == GossipBench.id(target ?? 0) ? 0 : 1) }
        }
        let near = { (times: [Duration], expected: [Int64]) in
            times.count == expected.count && zip(times, expected).allSatisfy { $0 >= .milliseconds($1 - 6) && $0 <= .milliseconds($1 + 6) }
        }
        #expect(near(seen, [0, 100, 200]), "\(seen)")
        #expect(relayed.count == 3, "\(relayed)")
        #expect(relayed.allSatisfy { $0.1 == 1 }, "\(relayed)")
        #expect(near(relayed.map(\.0), [300, 300, 300]), "\(relayed)")
        #expect(near(dials, [300, 400, 500, 600, 700, 800, 900]), "\(dials)")
    }

    @Test func responsiveMemberIsNotSuspected() throws {
        let (bench, _) = try bench([3, 7])
        #expect(bench.advance(by: .seconds(30), answering: [3, 7]).events.isEmpty)
    }

    /// With only two other members, the suspicion timeout is the minimum of three periods. The final challenges take another 400 ms.
    @Test func unresponsiveMemberIsSuspectedChallengedAndDeclaredDead() throws {
        let (bench, _) = try bench([3, 7])
        var suspectedAt: Instant?
        var deadAt: Instant?
        var challenges = 0
        for _ in 0..<1_200 where deadAt == nil {
            let effects = bench.advance(by: .milliseconds(10), answering: [3])
            for id in effects.dialIDs {
                _ = bench.handle(.connection(id, .timedOut))
            }
            if effects.events.contains(.suspected(peer.id)) {
                suspectedAt = bench.now
            }
            if effects.events.contains(.dead(peer.id, cause: .silent)) {
                deadAt = bench.now
            }
            challenges += effects.pings(7).count { $0.claims.contains { $0.id == peer.id && $0.status == .suspect } }
        }
        let took = try #require(deadAt) - (try #require(suspectedAt))
        #expect(took >= .milliseconds(3_380), "\(took)")
        #expect(took <= .milliseconds(3_900), "\(took)")
        #expect(challenges == 12, "8 pushes and 4 more before the member is declared dead")
    }

    /// The peer may be unable to receive, and the report would make a healthy member distrust its data.
    @Test(arguments: [false, true]) func deathIsReportedOnlyIfAnotherMemberWasHeard(hearsMember: Bool) throws {
        let (bench, _) = try bench([3, 7])
        var reports: [MemberUpdate] = []
        for _ in 0..<6_000 {
            let effects = bench.advance(by: .milliseconds(10), answering: hearsMember ? [3] : [])
            for id in effects.dialIDs {
                _ = bench.handle(.connection(id, .timedOut))
            }
            reports += (effects.claims(3) + effects.claims(7)).filter { $0.status == .dead }
        }
        #expect(bench.status(7) == .dead)
        #expect(reports.isEmpty != hearsMember)

        // The member may have been replaced, so it must learn of the verdict when it returns.
        let connection = bench.accept(peer)
        _ = bench.advance(by: .milliseconds(500))
        let effects = bench.handle(.message(.updates(placement: 0, []), from: peer.id, on: connection))
        #expect(effects.claims(7).contains { $0.id == peer.id && $0.status == .dead })
    }

    @Test func suspectThatAnswersFinalChallengeSurvives() throws {
        let (bench, connections) = try bench([3, 7])
        var events: [MembershipEvent] = []
        var answered = 0
        for _ in 0..<1_000 {
            let effects = bench.advance(by: .milliseconds(10), answering: [3])
            events += effects.events
            for id in effects.dialIDs {
                _ = bench.handle(.connection(id, .timedOut))
            }
            // Ignore the eight periodic challenges. Answer the ninth challenge, which is the first one after the suspicion has timed out.
            for challenge in effects.pings(7) where challenge.claims.contains(where: { $0.status == .suspect }) {
                answered += 1
                if answered < 9 {
                    continue
                }
                let refuted = MemberUpdate(Member(GossipBench.record(7, incarnation: 2), status: .alive), withRecord: false)
                let ack = GossipMessage.ack(sequence: challenge.sequence, placement: 0, updates: [refuted])
                events += bench.handle(.message(ack, from: peer.id, on: try #require(connections[7]))).events
            }
            if answered >= 9 {
                break
            }
        }
        events += bench.advance(by: .milliseconds(900), answering: [3, 7]).events
        #expect(events == [.suspected(peer.id), .refuted(peer.id)])
    }

    @Test func confirmationsShortenSuspicion() throws {
        let others: [UInt64] = [3, 7, 8, 9, 10, 11]
        func time(confirmedBy accusers: [UInt32]) throws -> Duration {
            let (bench, connections) = try bench(others)
            let connection = try #require(connections[3])
            let start = bench.now
            for accuser in accusers {
                let claim = MemberUpdate(Member(peer, status: .suspect), accuser: accuser, withRecord: false)
                _ = bench.handle(.message(.updates(placement: 0, [claim]), from: GossipBench.id(3), on: connection))
            }
            for _ in 0..<4_000 {
                let effects = bench.advance(by: .milliseconds(10), answering: others.filter { $0 != 7 })
                for id in effects.dialIDs {
                    _ = bench.handle(.connection(id, .timedOut))
                }
                if effects.events.contains(.dead(peer.id, cause: .silent)) {
                    return bench.now - start
                }
            }
            return .seconds(100)
        }
        let alone = try time(confirmedBy: [8])
        let twice = try time(confirmedBy: [8, 9])
        let full = try time(confirmedBy: [8, 9, 10, 11])
        let repeated = try time(confirmedBy: [8, 8, 8])
        #expect(full >= .milliseconds(3_380), "\(full)")
        #expect(full <= .milliseconds(3_500), "\(full)")
        // The machine adds a confirmation of its own when its probe fails. The time with two accusers may therefore be as short as the time
        // with four.
        #expect(twice >= full, "\(full) \(twice) \(alone)")
        #expect(twice < alone, "\(full) \(twice) \(alone)")
        #expect(repeated == alone, "repeated accusations by one peer are not confirmations")
    }

    @Test func relayForwardsAckOrSendsNackOnTimeout() throws {
        let (bench, connections) = try bench([3, 7])
        let requester = try #require(connections[3])
        let requested = bench.handle(.message(.relay(sequence: 77, target: peer.id, updates: []), from: GossipBench.id(3), on: requester))
        let ping = try #require(requested.pings(7).last)
        let ack = GossipMessage.ack(sequence: ping.sequence, placement: 0, updates: [])
        #expect(bench.handle(.message(ack, from: peer.id, on: try #require(connections[7]))).acks(3).map(\.sequence) == [77])
        _ = bench.handle(.message(.relay(sequence: 78, target: peer.id, updates: []), from: GossipBench.id(3), on: requester))
        let later = bench.advance(by: .milliseconds(501))
        #expect(
            later.sent(to: 3).contains {
                if case .nack(78, _) = $0 {
                    true
                } else {
                    false
                }
            }
        )
        let unknown = GossipMessage.relay(sequence: 79, target: GossipBench.id(99), updates: [])
        let refused = bench.handle(.message(unknown, from: GossipBench.id(3), on: requester))
        #expect(
            refused.sent(to: 3).contains {
                if case .nack(79, _) = $0 {
                    true
                } else {
                    false
                }
            }
        )
    }

    /// After many restarts, most table entries are departed members. The machine must still find current members that can relay its probes.
    @Test func relaysAreFoundAmongManyDepartedMembers() throws {
        let (bench, connections) = try bench([3, 7])
        let dead = (100..<400).map { (number: UInt64) in
            MemberUpdate(Member(GossipBench.record(number), status: .dead, cause: .crashed, since: bench.now.reading), withRecord: true)
        }
        let update = GossipMessage.updates(placement: 0, dead)
        _ = bench.handle(.message(update, from: GossipBench.id(3), on: try #require(connections[3])))
        #expect(bench.machine.snapshot().members.count == 303)
        var failed = 0
        var relayed = 0
        for _ in 0..<300 {
            let effects = bench.advance(by: .milliseconds(10), answering: [3])
            relayed += effects.relays.count
            failed += effects.traces.count { $0 == .probeFailed(peer.id) }
        }
        #expect(failed > 0, "\(relayed) of \(failed)")
        #expect(relayed >= failed, "\(relayed) of \(failed)")
    }

    /// If the relays do not even send nacks, the machine itself may be at fault. The machine then lengthens its probe period until a member
    /// responds.
    @Test func missingNacksDegradeLocalHealth() throws {
        let (bench, _) = try bench([3, 7, 8, 9])
        var starts: [Instant] = []
        var last: PeerID?
        for _ in 0..<1_500 {
            for effect in bench.advance(by: .milliseconds(10)) {
                guard case .send(.ping(_, _, let claims), let to, _) = effect, claims.allSatisfy({ $0.status == .alive }), to != last else {
                    continue
                }
                last = to
                starts.append(bench.now)
            }
        }
        #expect(starts.count <= 6, "a period of up to eight seconds instead of one: \(starts.count)")
    }

    /// If a member's frames are rejected, every connection to that member closes immediately. The machine must not probe the member after
    /// every close, because it would then never probe the other members.
    @Test func repeatedTimeoutsDoNotStarveOtherProbes() throws {
        let (bench, _) = try bench([3, 7, 8])
        var probed: [PeerID: Int] = [:]
        for _ in 0..<600 {
            for number: UInt64 in [7, 8] {
                _ = bench.handle(.connection(bench.accept(GossipBench.record(number)), .timedOut))
            }
            for _ in 0..<10 {
                let effects = bench.advance(by: .milliseconds(10))
                for number: UInt64 in [3, 7, 8] {
                    probed[GossipBench.id(number), default: 0] += effects.pings(number).count
                }
                _ = bench.answer(effects, of: [3, 7, 8])
            }
        }
        let others = try #require(probed[GossipBench.id(3)])
        #expect(others >= 5, "of 60 periods: \(probed)")
    }

    /// The expected logarithms are in units of 2^-16.
    @Test func integerLogarithmsMatchKnownValues() {
        for (number, expected) in [(0, 0), (1, 0), (2, 65_536), (3, 103_872), (10, 217_705), (1_000, 653_116), (.max, 63 << 16)] {
            #expect(abs(IntegerLogarithm.base2(number) - expected) <= 2, "\(number)")
        }
        #expect(abs(IntegerLogarithm.base10(1_000) - 3 << 16) <= 20)
        #expect([1, 2, 3, 10, 11, 129, 1_001].map(IntegerLogarithm.base10RoundedUp) == [0, 1, 1, 1, 2, 3, 4])
    }
}
