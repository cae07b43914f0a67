import PeerCacheCore
import PeerCacheMembership
import PeerCacheSimulation
import PeerCacheTestTools
import Testing
import PeerCacheTestTraits

/// Tests precedence, refutation, purging and invalid messages. The machine under test has ID 5. Member 3 sends it updates about member 7.
@Suite(.parallel) struct GossipMergeTests {
    private let sender = GossipBench.id(3)

    private func receive(_ bench: GossipBench, _ members: [Member], on connection: ConnectionID) -> [GossipMachine.Effect] {
        let claims = members.map { MemberUpdate($0, withRecord: true) }
        return bench.handle(.message(.updates(placement: bench.machine.snapshot().digest, claims), from: sender, on: connection))
    }

    private func member(
        _ number: UInt64,
        _ incarnation: UInt32,
        _ status: MemberStatus,
        _ cause: DeathCause? = nil,
        at bench: GossipBench
    )
        -> Member
    {
        Member(
            GossipBench.record(number, incarnation: incarnation),
            status: status,
            cause: cause ?? (status == .dead ? .crashed : nil),
            since: status.isPresent ? .zero : bench.now.reading
        )
    }

    @Test func purgingDepartedMemberRestoresDigest() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(6))
        let before = bench.machine.snapshot().digest
        let left = Member(GossipBench.record(7), status: .left, since: bench.now.reading)
        _ = bench.handle(.message(.sync([left]), from: GossipBench.id(6), on: connection))
        #expect(bench.machine.snapshot().digest != before)
        bench.now.reading = bench.now.reading.later(by: GossipBench.hours(26))
        _ = bench.advance(by: .seconds(2), answering: [6])
        #expect(bench.status(7) == nil)
        #expect(bench.machine.snapshot().digest == before)
    }

    @Test func precedence() throws {
        // Each case lists the status and incarnation of the existing entry, the update, and the expected result.
        let cases: [(MemberStatus, UInt32, MemberStatus, UInt32, MemberStatus, UInt32)] = [
            (.alive, 2, .dead, 2, .dead, 2), (.alive, 2, .dead, 1, .alive, 2), (.alive, 2, .suspect, 2, .suspect, 2),
            (.suspect, 2, .alive, 2, .suspect, 2), (.suspect, 2, .alive, 3, .alive, 3), (.dead, 2, .alive, 2, .dead, 2),
            (.dead, 2, .alive, 3, .alive, 3), (.dead, 2, .suspect, 2, .dead, 2), (.leaving, 3, .alive, 2, .leaving, 3),
            (.leaving, 3, .suspect, 3, .leaving, 3), (.leaving, 3, .dead, 3, .dead, 3), (.left, 2, .alive, 9, .left, 9),
            (.alive, 9, .left, 2, .left, 9), (.dead, 9, .left, 2, .left, 9), (.left, 2, .dead, 2, .left, 2),
        ]
        for (known, one, received, two, result, incarnation) in cases {
            let bench = try GossipBench()
            let connection = bench.accept(GossipBench.record(3))
            _ = self.receive(bench, [member(7, one, known, at: bench)], on: connection)
            _ = self.receive(bench, [member(7, two, received, at: bench)], on: connection)
            let stored = try #require(bench.machine.snapshot().member(GossipBench.id(7)))
            #expect(stored.status == result, "\(known) \(one), \(received) \(two)")
            #expect(stored.record.incarnation == incarnation, "\(known) \(one), \(received) \(two)")
        }
    }

    @Test(arguments: [1, 2, 3, 4] as [UInt64]) func updateOrderDoesNotMatter(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let statuses: [MemberStatus] = [.alive, .suspect, .leaving, .left, .dead]
        let one = try GossipBench()
        let other = try GossipBench()
        let first = one.accept(GossipBench.record(3))
        let second = other.accept(GossipBench.record(3))
        var updates: [Member] = []
        for _ in 0..<200 {
            let status = statuses[Int(random.next() % 5)]
            var entry = member(
                10 + random.next() % 12,
                UInt32(1 + random.next() % 4),
                status,
                .init(rawValue: UInt8(random.next() % 3)),
                at: one
            )
            if !status.isPresent {
                entry.since = ClockReading(rawValue: entry.since.rawValue - random.next() % 1000)
            }
            updates.append(entry)
        }
        for entry in updates {
            _ = receive(one, [entry], on: first)
        }
        for entry in updates.shuffled(using: &random) + updates {
            _ = receive(other, [entry], on: second)
        }
        let views = (one.machine.snapshot(), other.machine.snapshot())
        #expect(views.0.members == views.1.members, "seed \(seed)")
        #expect(views.0.digest == views.1.digest, "seed \(seed)")
        #expect(views.0.members.map(\.record.id) == views.0.members.map(\.record.id).sorted())
    }

    @Test func deadMemberReturnsOnlyWithHigherIncarnation() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        #expect(receive(bench, [member(7, 1, .alive, at: bench)], on: connection).events == [.joined(GossipBench.record(7))])
        #expect(receive(bench, [member(7, 1, .dead, at: bench)], on: connection).events == [.dead(GossipBench.id(7), cause: .crashed)])
        let digest = bench.machine.snapshot().digest
        #expect(receive(bench, [member(7, 1, .alive, at: bench)], on: connection).events.isEmpty)
        let back = GossipBench.record(7, incarnation: 2)
        #expect(receive(bench, [Member(back, status: .alive)], on: connection).events == [.returned(back)])
        #expect(bench.machine.snapshot().digest != digest)
    }

    @Test func deathReportAboutResponsiveMemberIsChallenged() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let accused = bench.accept(GossipBench.record(7))
        let death = member(7, 1, .dead, at: bench)
        let effects = receive(bench, [death], on: connection)
        #expect(effects.traces == [.verdictChallenged(GossipBench.id(7), by: sender)])
        #expect(effects.events.isEmpty)
        let challenge = try #require(effects.pings(7).first)
        #expect(challenge.claims.map(\.status) == [.dead])
        #expect(challenge.connection == accused)
        #expect(effects.dialled == [GossipNetwork.address(7)], "the member is also challenged over a new connection")
        #expect(bench.status(7) == .alive)
        // The member does not respond for 400 ms, so the report is applied.
        #expect(bench.advance(by: .milliseconds(399)).events.isEmpty)
        #expect(bench.advance(by: .milliseconds(2)).events == [.dead(GossipBench.id(7), cause: .crashed)])
    }

    @Test func responseToChallengeCancelsDeathReport() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let accused = bench.accept(GossipBench.record(7))
        let challenge = try #require(receive(bench, [member(7, 1, .dead, at: bench)], on: connection).pings(7).first)
        let ack = GossipMessage.ack(sequence: challenge.sequence, placement: 0, updates: [])
        _ = bench.handle(.message(ack, from: GossipBench.id(7), on: accused))
        #expect(bench.advance(by: .milliseconds(900)).events.isEmpty)
        #expect(bench.status(7) == .alive)
    }

    @Test func deathReportAboutUnresponsiveMemberIsApplied() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        _ = bench.accept(GossipBench.record(7))
        _ = bench.advance(by: .milliseconds(1_001))
        #expect(receive(bench, [member(7, 1, .dead, at: bench)], on: connection).events.last == .dead(GossipBench.id(7), cause: .crashed))
    }

    /// Peers compare digests instead of exchanging whole tables, so a `sync` never triggers a `sync` in reply.
    @Test func syncIsNotAnsweredWithWholeTable() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let table = GossipMessage.sync([member(7, 1, .alive, at: bench)])
        let answers = bench.handle(.message(table, from: sender, on: connection)).sent(to: 3)
        #expect(!answers.contains { $0.isTable })
        #expect(bench.status(7) == .alive)
    }

    /// If a full sync reports that a member is dead, the machine only suspects that member at first. Otherwise, the full sync after a
    /// partition would remove live members.
    @Test func deathReportInFullSyncBecomesSuspicion() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        _ = receive(bench, [member(7, 1, .alive, at: bench)], on: connection)
        let table = GossipMessage.sync([member(7, 1, .dead, at: bench)])
        #expect(bench.handle(.message(table, from: sender, on: connection)).events == [.suspected(GossipBench.id(7))])
    }

    /// The machine refutes a suspicion, and then learns that it was also declared dead and has lost its slots. It raises its incarnation
    /// again to confirm that it has seen the death report.
    @Test func lateReportOfOwnDeathIsRefutedAgain() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        #expect(receive(bench, [member(5, 1, .suspect, at: bench)], on: connection).events.isEmpty)
        #expect(bench.machine.me.incarnation == 2)
        #expect(receive(bench, [member(5, 1, .dead, at: bench)], on: connection).events == [.selfRefuted])
        #expect(bench.machine.me.incarnation == 3)
        #expect(receive(bench, [member(5, 1, .dead, at: bench)], on: connection).events.isEmpty)
        #expect(bench.machine.me.incarnation == 3)
    }

    @Test func reportOfOwnDeathIsRefuted() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let effects = receive(bench, [member(5, 1, .dead, at: bench)], on: connection)
        #expect(bench.machine.me == GossipBench.record(5, incarnation: 2))
        #expect(effects.events == [.selfRefuted])
        let sent = effects.claims(3).filter { $0.id == GossipBench.id(5) }
        #expect(sent.contains { $0.incarnation == 2 && $0.status == .alive }, "the refutation is sent to the accuser immediately")
        let again = receive(bench, [member(5, 1, .dead, at: bench)], on: connection)
        #expect(again.events.isEmpty, "a stale accusation is ignored")
        #expect(bench.machine.me.incarnation == 2, "a stale accusation is ignored")
        let suspected = receive(bench, [member(5, 2, .suspect, at: bench)], on: connection)
        #expect(suspected.events.isEmpty, "a suspected peer keeps its slots, so no event is emitted")
        #expect(bench.machine.me.incarnation == 3, "a suspected peer keeps its slots, so no event is emitted")
    }

    @Test func challengeIsAcknowledgedWithRefutation() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let accusation = MemberUpdate(member(5, 1, .suspect, at: bench), accuser: 3, withRecord: false)
        let ping = GossipMessage.ping(sequence: 9, placement: bench.machine.snapshot().digest, updates: [accusation])
        let effects = bench.handle(.message(ping, from: sender, on: connection))
        let ack = try #require(effects.acks(3).first)
        #expect(ack.sequence == 9)
        #expect(ack.claims.first?.id == GossipBench.id(5))
        #expect(ack.claims.first?.incarnation == 2)
    }

    /// Updates usually omit the record, so a receiver that lacks it has to fetch it.
    @Test func updateWithUnknownRecordTriggersFetch() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let claim = MemberUpdate(member(7, 1, .alive, at: bench), withRecord: false)
        let message = GossipMessage.updates(placement: bench.machine.snapshot().digest, [claim])
        #expect(bench.handle(.message(message, from: sender, on: connection)) == [.send(.fetch([claim.id]), to: sender, on: connection)])
        _ = receive(bench, [member(7, 1, .alive, at: bench)], on: connection)
        let suspected = MemberUpdate(member(7, 1, .suspect, at: bench), accuser: 3, withRecord: false)
        let update = GossipMessage.updates(placement: bench.machine.snapshot().digest, [suspected])
        #expect(bench.handle(.message(update, from: sender, on: connection)).events == [.suspected(claim.id)])
        let refuted = MemberUpdate(member(7, 2, .alive, at: bench), withRecord: false)
        let answer = GossipMessage.updates(placement: bench.machine.snapshot().digest, [refuted])
        #expect(bench.handle(.message(answer, from: sender, on: connection)).events == [.refuted(claim.id)])
    }

    /// The machine receives an update about itself that it cannot refute. Another process may be using the same ID. Gossip cannot prove
    /// that, so the machine only emits a warning.
    @Test func irrefutableUpdateAboutSelfEmitsDuplicateSuspected() throws {
        for (incarnation, status): (UInt32, MemberStatus) in [(1, .left), (.max, .dead)] {
            let bench = try GossipBench()
            let connection = bench.accept(GossipBench.record(3))
            let claim = [member(5, incarnation, status, at: bench)]
            let events = receive(bench, claim, on: connection).events
            #expect(events.contains(.duplicateSuspected), "\(status) \(incarnation)")
            #expect(!events.contains(.duplicateIdentity), "\(status) \(incarnation)")
            #expect(!receive(bench, claim, on: connection).events.contains(.duplicateSuspected), "one event per 10 minutes")
        }
    }

    /// The machine receives a record that has its own ID but a different address. Another process may be using the same ID. Gossip cannot
    /// prove that, so the machine keeps its ID and dials the reported address to check.
    @Test func unknownRecordWithOwnIDTriggersDial() throws {
        for (incarnation, status): (UInt32, MemberStatus) in [(9, .alive), (9, .dead), (1, .alive)] {
            let bench = try GossipBench()
            let connection = bench.accept(GossipBench.record(3))
            var duplicate = member(5, incarnation, status, at: bench)
            duplicate.record.address = GossipNetwork.address(9)
            duplicate.record.hlc = ClockReading(rawValue: 77)
            let effects = receive(bench, [duplicate], on: connection)
            #expect(effects.events.contains(.duplicateSuspected), "\(status) \(incarnation)")
            #expect(!effects.events.contains(.duplicateIdentity), "\(status) \(incarnation)")
            #expect(effects.dialled == [GossipNetwork.address(9)])
            #expect(
                bench.machine.me.incarnation > incarnation,
                "the incarnation must increase, or peers would keep the record that arrived first"
            )
            let again = receive(bench, [duplicate], on: connection)
            #expect(again.dialled.isEmpty, "one dial per second, one event per 10 minutes")
            #expect(again.events.isEmpty, "one dial per second, one event per 10 minutes")
        }
    }

    @Test func recordOfSuspectedDuplicateIsFetched() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let claim = MemberUpdate(member(5, 9, .alive, at: bench), withRecord: false)
        let message = GossipMessage.updates(placement: bench.machine.snapshot().digest, [claim])
        let effects = bench.handle(.message(message, from: sender, on: connection))
        #expect(effects.sent(to: 3).contains(.fetch([GossipBench.id(5)])))
        #expect(effects.dialled.isEmpty)
    }

    @Test func joinerWithTakenOriginTagReceivesExistingRecord() throws {
        let bench = try GossipBench()
        _ = bench.accept(GossipBench.record(3))
        let joiner = MemberRecord(id: PeerID(high: 77, low: 3), address: GossipNetwork.address(77))
        let effects = bench.handle(.connection(GossipMachine.inbound(50), .established(joiner)))
        let existing = MemberUpdate(Member(GossipBench.record(3), status: .alive), withRecord: true)
        let reply = GossipMessage.updates(placement: bench.machine.snapshot().digest, [existing])
        #expect(
            effects.filter {
                if case .trace = $0 {
                    false
                } else {
                    true
                }
            } == [
                .send(reply, to: joiner.id, on: GossipMachine.inbound(50)), .close(GossipMachine.inbound(50), .protocolError),
            ]
        )
    }

    /// Gossip reports another process with the same origin tag, so the machine dials that process. Whichever of the two started later must
    /// generate a new ID.
    @Test(arguments: [UInt64(1), 9]) func originTagConflictIsVerifiedByDialling(startedAt: UInt64) throws {
        var me = GossipBench.record(5)
        me.hlc = ClockReading(rawValue: 5)
        let bench = try GossipBench(me: me)
        var existing = MemberRecord(id: PeerID(high: 78, low: 5), address: GossipNetwork.address(77))
        existing.hlc = ClockReading(rawValue: startedAt)
        let effects = receive(bench, [Member(existing, status: .alive)], on: bench.accept(GossipBench.record(3)))
        #expect(effects.dialled == [existing.address])
        #expect(!effects.events.contains(.duplicateIdentity))
        let dial = try #require(effects.dialIDs.first)
        let connected = bench.handle(.connection(dial, .established(existing)))
        #expect(connected.events == (startedAt < me.hlc.rawValue ? [.duplicateIdentity] : []))
        #expect(connected.contains(.close(dial, .protocolError)))
    }

    @Test func misattributedAndOversizedMessagesAreDropped() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let table = GossipMessage.sync([member(7, 1, .alive, at: bench)])
        #expect(bench.handle(.message(table, from: GossipBench.id(9), on: connection)).isEmpty)
        #expect(bench.handle(.message(table, from: sender, on: connection + 1)).isEmpty)
        let many = GossipMessage.sync(Array(repeating: member(7, 1, .alive, at: bench), count: 4_097))
        let effects = bench.handle(.message(many, from: sender, on: connection))
        #expect(effects.traces == [.messageTooLarge(from: sender, members: 4_097)])
        #expect(bench.status(7) == nil)
        let updates = Array(repeating: member(7, 1, .alive, at: bench), count: 4_097)
        #expect(receive(bench, updates, on: connection).traces == [.messageTooLarge(from: sender, members: 4_097)])
        #expect(bench.status(7) == nil)
    }

    @Test func tableSizeIsBounded() throws {
        var configuration = GossipConfiguration()
        configuration.membersMax = 20
        configuration.departedMax = 4
        let bench = try GossipBench(configuration: configuration)
        let connection = bench.accept(GossipBench.record(3))
        for number: UInt64 in 10..<30 {
            bench.now.reading = bench.now.reading.successor
            _ = receive(bench, [member(number, 1, .dead, at: bench)], on: connection)
        }
        let departed = bench.machine.snapshot().members.filter { $0.status == .dead }
        #expect(departed.map(\.record.id) == (22..<30).map { GossipBench.id($0) }, "the latest 4 per present member are retained")
        _ = receive(
            bench,
            [member(10, 1, .dead, at: bench)].map {
                Member($0.record, status: .dead, cause: .crashed, since: ClockReading(rawValue: bench.now.reading.rawValue - 19))
            },
            on: connection
        )
        #expect(bench.status(10) == nil, "a purged member is not added back")
        var effects = receive(bench, (40..<55).map { member($0, 1, .alive, at: bench) }, on: connection)
        effects += receive(bench, (55..<70).map { member($0, 1, .alive, at: bench) }, on: connection)
        #expect(bench.machine.snapshot().members.count == 20)
        #expect(effects.traces.count == 12)
        #expect(effects.traces.first == .tableFull(GossipBench.id(58)))
    }

    @Test(arguments: [MemberStatus.leaving, .dead, .suspect, .left]) func onlySuspectOrDeadCauseIsolation(status: MemberStatus) throws {
        let bench = try GossipBench()
        let others: [UInt64] = [3, 7, 8, 9, 10]
        let connections = others.map { bench.accept(GossipBench.record($0)) }
        for id in bench.advance(by: .seconds(2), answering: others).dialIDs {
            _ = bench.handle(.connection(id, .timedOut))
        }
        _ = bench.advance(by: .seconds(20), answering: others)
        var events = receive(bench, [7, 8, 9].map { member($0, 2, status, at: bench) }, on: connections[0]).events
        events += bench.advance(by: .seconds(2), answering: [3, 10]).events
        #expect(events.contains(.isolated) == (status == .dead || status == .suspect))
    }

    @Test func singlePeerThatLeavesRightAfterStartIsNotIsolated() throws {
        let bench = try GossipBench()
        let events = bench.handle(.command(.leave)).events + bench.advance(by: .seconds(5)).events
        #expect(!events.contains(.isolated))
    }

    /// All peers, including this one, have restarted at the same addresses with new IDs. The machine suspects the old IDs, but no peer is
    /// actually missing.
    @Test func oldIDsOfRestartedPeersDoNotCauseIsolation() throws {
        let bench = try GossipBench()
        let connections = [3, 7].map { bench.accept(GossipBench.record($0)) }
        _ = bench.advance(by: .seconds(2), answering: [3, 7])
        let former = [3, 5, 7].map { (number: UInt64) in
            var record = GossipBench.record(20 + number)
            record.address = GossipBench.record(number).address
            return record
        }
        var events = receive(bench, former.map { Member($0, status: .alive) }, on: connections[0]).events
        events += bench.advance(by: .seconds(30), answering: [3, 7]).events
        for record in former {
            #expect(events.contains(.suspected(record.id)), "\(events)")
            #expect(bench.status(record.id.low) != .alive, "\(events)")
        }
        #expect(!events.contains(.isolated))
    }

    /// Two members are killed and replaced, and their replacements then leave gracefully. The machine must not mistake this for a
    /// partition.
    @Test func replacementsThatLeaveDoNotCauseIsolation() throws {
        let bench = try GossipBench()
        let connections = [3, 7, 8].map { bench.accept(GossipBench.record($0)) }
        _ = bench.advance(by: .seconds(20), answering: [3, 7, 8])
        var events = receive(bench, [member(7, 2, .dead, at: bench)], on: connections[0]).events
        for id: UInt64 in [9, 10] {
            _ = bench.accept(GossipBench.record(id))
        }
        events += receive(bench, [member(8, 2, .dead, at: bench)], on: connections[0]).events
        events += bench.advance(by: .seconds(2), answering: [3, 9, 10]).events
        #expect(bench.status(7) == .dead)
        #expect(bench.status(8) == .dead)
        #expect(bench.status(9) == .alive)
        events += receive(bench, [9, 10].map { member($0, 2, .leaving, at: bench) }, on: connections[0]).events
        events += bench.advance(by: .seconds(2), answering: [3, 9, 10]).events
        #expect(!events.contains(.isolated))
        #expect(events.contains(.leaving(GossipBench.id(10))))
    }

    /// The member table is full of departed members, and one message adds 300 new members. Each new member displaces the oldest departed
    /// member.
    @Test func newMembersDisplaceOldestDepartedInFullTable() throws {
        var configuration = GossipConfiguration()
        configuration.departedMax = configuration.membersMax
        let bench = try GossipBench(configuration: configuration)
        let connection = bench.accept(GossipBench.record(3))
        let full = UInt64(configuration.membersMax) - 2
        bench.now.reading = ClockReading(rawValue: bench.now.reading.rawValue + full)
        let deaths = (0..<full).map { (number: UInt64) in
            let since = ClockReading(rawValue: bench.now.reading.rawValue - number * 7 % full)
            return Member(GossipBench.record(10_000 + number), status: .dead, cause: .crashed, since: since)
        }
        _ = bench.handle(.message(.sync(deaths), from: sender, on: connection))
        #expect(bench.machine.snapshot().members.count == configuration.membersMax)
        let newcomers = (0..<300).map { member(20_000 + $0, 1, .alive, at: bench) }
        _ = bench.handle(.message(.sync(newcomers), from: sender, on: connection))
        let members = bench.machine.snapshot().members
        #expect(members.count == configuration.membersMax)
        #expect(members.count { $0.status == .alive } == 302)
        let retained = Set(deaths.sorted { $0.since < $1.since }.dropFirst(300).map(\.record.id))
        #expect(members.allSatisfy { $0.status == .alive || retained.contains($0.record.id) }, "the oldest dead members are purged")
    }

    @Test func departedMembersArePurgedOnTheHour() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let death = member(7, 1, .dead, at: bench)
        _ = receive(bench, [death], on: connection)
        bench.now.reading = bench.now.reading.later(by: GossipBench.hours(24))
        _ = bench.advance(by: .seconds(1))
        #expect(bench.status(7) == .dead)
        bench.now.reading = bench.now.reading.later(by: GossipBench.hours(1))
        let effects = bench.advance(by: .seconds(1))
        #expect(bench.status(7) == nil)
        #expect(
            effects.contains {
                if case .event(.placementChanged) = $0 {
                    true
                } else {
                    false
                }
            }
        )
        #expect(receive(bench, [death], on: connection).events.isEmpty)
        #expect(bench.status(7) == nil)
        // A departure time in the future is clamped to the current time.
        _ = receive(bench, [Member(death.record, status: .dead, cause: .silent, since: .max)], on: connection)
        #expect(bench.machine.snapshot().member(GossipBench.id(7))?.since == bench.now.reading)
    }
}
