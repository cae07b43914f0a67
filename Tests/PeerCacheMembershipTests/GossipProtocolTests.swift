import PeerCacheCore
import PeerCacheMembership
import Testing
import PeerCacheTestTraits

/// Tests discovery, full syncs, leaving, address reuse, retries and validation. The machine under test has ID 5.
@Suite(.parallel) struct GossipProtocolTests {
    private let peer = GossipBench.record(7)

    // MARK: Discovery

    @Test func joinTriesThreeAddressesAtOnceAndEventuallyAll() throws {
        let bench = try GossipBench(joined: false)
        #expect(bench.advance(by: .seconds(3)).isEmpty)
        #expect(bench.handle(.command(.join)) == [.resolve])
        let seeds = (20..<30).map(GossipNetwork.address)
        var tried = bench.handle(.discovered(seeds + seeds, failed: false)).dialled
        #expect(tried.count == 3)
        for id: ConnectionID in 1...10 {
            tried += bench.handle(.connection(id, .refused)).dialled
        }
        #expect(Set(tried) == Set(seeds), "every seed is dialled before any is retried")
        let other = try GossipBench(6)
        #expect(
            other.handle(.discovered(seeds, failed: false)).dialled != Array(tried.prefix(3)),
            "another peer dials in a different order"
        )
    }

    @Test func discoveryIsPolledFasterWhilePeersAreMissing() throws {
        let bench = try GossipBench(joined: false)
        #expect(bench.handle(.command(.join)).resolves == 1)
        #expect((3...5).contains(bench.advance(by: .seconds(20)).resolves), "alone: every 5 s")
        let connection = bench.accept(peer)
        _ = bench.handle(.discovered([peer.address, GossipNetwork.address(20)], failed: false))
        _ = keepAlive(bench, connection, seconds: 20)
        let partial = keepAlive(bench, connection, seconds: 60).resolves
        #expect((3...5).contains(partial), "discovery lists a non-member: expected every 15 s, got \(partial)")
        _ = bench.handle(.discovered([peer.address], failed: false))
        _ = keepAlive(bench, connection, seconds: 20)
        let steady = keepAlive(bench, connection, seconds: 240).resolves
        #expect((3...5).contains(steady), "expected every 60 s, got \(steady)")
    }

    /// Advances the time while the peer responds to probes, and sends a ping with a matching placement digest every second.
    private func keepAlive(_ bench: GossipBench, _ connection: ConnectionID, of number: UInt64 = 7, seconds: Int) -> [GossipMachine.Effect]
    {
        var effects: [GossipMachine.Effect] = []
        for _ in 0..<seconds {
            let ping = GossipMessage.ping(sequence: 1, placement: bench.machine.snapshot().digest, updates: [])
            effects += bench.handle(.message(ping, from: GossipBench.id(number), on: connection))
            effects += bench.advance(by: .seconds(1), answering: [number])
        }
        return effects
    }

    @Test func failedOrEmptyDiscoveryKeepsPreviousAddresses() throws {
        let bench = try GossipBench()
        _ = bench.handle(.discovered([peer.address], failed: false))
        _ = bench.handle(.discovered([], failed: false))
        _ = bench.handle(.discovered([], failed: true))
        _ = bench.handle(.connection(1, .refused))
        #expect(bench.nextDial()?.address == peer.address)
        _ = bench.handle(.discovered([GossipNetwork.address(20)], failed: false))
        _ = bench.handle(.connection(2, .refused))
        let later = bench.advance(by: .seconds(30))
        #expect(!later.dialled.contains(peer.address), "an address dropped by discovery is no longer dialled")
    }

    @Test func candidatesAreBounded() throws {
        let bench = try GossipBench()
        let many = (0..<4_100).map { PeerAddress(host: "h\($0)", port: 1) }
        #expect(bench.handle(.discovered(many, failed: false)).traces == [.candidatesDropped(4)])
    }

    /// If the machine dials an address and reaches itself, it must retry that address later. The address may belong to a proxy that picks
    /// another peer next time. Discovery may also return no other address.
    @Test func ownAddressIsSkippedAndRetriedLater() throws {
        let bench = try GossipBench()
        let proxy = GossipNetwork.address(20)
        _ = bench.handle(.discovered([proxy, GossipNetwork.address(5)], failed: false))
        var id: ConnectionID = 1
        for _ in 0..<3 {
            #expect(bench.handle(.connection(id, .foreign(.isSelf))).events.isEmpty)
            #expect(bench.advance(by: .seconds(59)).dialled.isEmpty)
            let dial = try #require(bench.nextDial())
            #expect(dial.address == proxy)
            id = dial.id
        }
        #expect(bench.handle(.connection(id, .established(peer))).events == [.joined(peer)])
    }

    @Test func foreignAddressIsSkippedAndReportedOnce() throws {
        let bench = try GossipBench()
        let foreign = GossipNetwork.address(20)
        _ = bench.handle(.discovered([foreign], failed: false))
        #expect(bench.handle(.connection(1, .foreign(.cluster))).events == [.foreignPeer(foreign, .cluster)])
        #expect(bench.advance(by: .seconds(59)).dialled.isEmpty)
        let dial = try #require(bench.nextDial())
        #expect(bench.handle(.connection(dial.id, .foreign(.cluster))).events.isEmpty)
    }

    /// Discovery returns a host name, but members advertise IP addresses. To avoid dialling the host name again, the machine must remember
    /// which member responded at that name.
    @Test func hostNameOfKnownMemberIsNotRedialled() throws {
        let bench = try GossipBench()
        _ = bench.handle(.discovered([PeerAddress(host: "seed", port: 7600)], failed: false))
        _ = bench.handle(.connection(1, .established(peer)))
        #expect(keepAlive(bench, 1, seconds: 30).dialled.isEmpty)
    }

    // MARK: Full sync

    @Test func placementsThatDifferForOneSecondTriggerSync() throws {
        let bench = try GossipBench()
        let connection = bench.accept(peer)
        let same = bench.machine.snapshot().digest
        let digests = { (effects: [GossipMachine.Effect]) in
            effects.count {
                if case .send(.digest, to: self.peer.id, _) = $0 {
                    true
                } else {
                    false
                }
            }
        }
        let ping = { (placement: UInt64) in
            bench.handle(.message(.ping(sequence: 1, placement: placement, updates: []), from: self.peer.id, on: connection))
        }
        #expect(digests(ping(1)) == 0, "an update may still be in flight")
        _ = bench.advance(by: .milliseconds(500))
        #expect(digests(ping(same)) == 0)
        #expect(digests(ping(1)) == 0)
        _ = bench.advance(by: .milliseconds(1_001))
        #expect(digests(ping(1)) == 1)
        #expect(digests(ping(1)) == 0, "not twice within a second")
        _ = bench.advance(by: .milliseconds(300))
        #expect(digests(bench.handle(.command(.sync(with: peer.id)))) == 1)
        #expect(digests(bench.handle(.command(.sync(with: peer.id)))) == 0, "not twice within 200 ms")
    }

    /// One of two machines starts a full sync. Afterwards, both machines must have the same table.
    @Test func fullSyncMakesTablesEqual() throws {
        let one = try GossipBench(5)
        let other = try GossipBench(7)
        let first = one.accept(peer)
        let second = other.accept(GossipBench.record(5))
        let known = (20..<320).map { (number: UInt64) in
            Member(GossipBench.record(number, incarnation: UInt32(1 + number % 3)), status: number % 5 == 0 ? .left : .alive, since: .zero)
        }
        let sync = { (bench: GossipBench, from: UInt64, on: ConnectionID, members: [Member]) in
            let dated = members.map { member in
                var member = member
                if member.status == .left {
                    member.since = bench.now.reading
                }
                return member
            }
            _ = bench.handle(.message(.sync(dated), from: GossipBench.id(from), on: on))
        }
        sync(one, 7, first, Array(known[..<200]))
        sync(other, 5, second, Array(known[100...]))
        #expect(one.machine.snapshot().digest != other.machine.snapshot().digest)
        _ = one.advance(by: .seconds(1))
        _ = other.advance(by: .seconds(1))
        var toOther = one.handle(.command(.sync(with: peer.id)))
        var toOne: [GossipMachine.Effect] = []
        var rounds = 0
        while !toOther.isEmpty || !toOne.isEmpty, rounds < 50 {
            rounds += 1
            let messages = toOther.sent(to: 7)
            let answers = toOne.sent(to: 5)
            toOne = messages.flatMap { other.handle(.message($0, from: GossipBench.id(5), on: second)) }
            toOther = answers.flatMap { one.handle(.message($0, from: GossipBench.id(7), on: first)) }
        }
        #expect(rounds < 50)
        #expect(one.machine.snapshot().digest == other.machine.snapshot().digest)
        #expect(one.machine.snapshot().members == other.machine.snapshot().members)
    }

    @Test func fetchResponseIsLimitedToThirtyTwoKibibytes() throws {
        let bench = try GossipBench()
        let connection = bench.accept(peer)
        let members = (10..<266).map { (number: UInt64) in
            var record = GossipBench.record(number)
            record.metadata = Array(repeating: 1, count: 512)
            return Member(record, status: .alive)
        }
        _ = bench.handle(.message(.sync(members), from: peer.id, on: connection))
        let ids = members.map(\.record.id)
        let answer = bench.handle(.message(.fetch(ids + ids), from: peer.id, on: connection)).sent(to: 7)
        guard case .sync(let page)? = answer.last else {
            return #expect(Bool(false))
        }
        #expect(page.count > 32)
        #expect(page.count < 64)
        #expect(page.map(\.record.id) == Array(ids[..<page.count]))
    }

    // MARK: Own record

    @Test func leaveAnnouncesAndStopCloses() throws {
        let bench = try GossipBench()
        let connection = bench.accept(peer)
        let left = bench.handle(.command(.leave))
        let leaving = left.claims(7).filter { $0.id == GossipBench.id(5) }
        #expect(leaving.contains { $0.status == .leaving && $0.incarnation == 2 })
        #expect(bench.machine.snapshot().placed.map(\.id) == [peer.id])
        let stopped = bench.handle(.command(.stopped))
        #expect(stopped.claims(7).contains { $0.id == GossipBench.id(5) && $0.status == .left })
        #expect(stopped.last == .close(connection, .leaving))
        #expect(bench.machine.nextDeadline == nil)
        #expect(bench.handle(.tick).isEmpty)
        #expect(bench.handle(.command(.join)).isEmpty)
        #expect(bench.handle(.connection(9, .established(peer))) == [.close(9, .leaving)])
    }

    @Test func recordUpdateRaisesIncarnation() throws {
        let bench = try GossipBench()
        let connection = bench.accept(peer)
        _ = bench.advance(by: .milliseconds(20))
        let effects = bench.handle(.command(.update(metadata: [1], weight: 0)))
        #expect(effects.claims(7).compactMap(\.record).contains(bench.machine.me))
        #expect(bench.machine.me.incarnation == 2)
        #expect(bench.machine.snapshot().placed.map(\.id) == [peer.id], "a member with weight 0 gets no slots")
        #expect(bench.handle(.command(.update(metadata: nil, weight: 2_000))).traces == [.recordRefused(GossipBench.id(5), .weight)])
        var changed = GossipBench.record(7, incarnation: 2)
        changed.metadata = [9]
        changed.hlc = ClockReading(rawValue: 1)
        let update = GossipMessage.sync([Member(changed, status: .alive)])
        #expect(bench.handle(.message(update, from: peer.id, on: connection)).events == [.updated(changed)])
    }

    // MARK: Addresses

    @Test func advertiseSendsTheNewAddressToOtherMembers() throws {
        let bench = try GossipBench()
        let address = PeerAddress(host: "fd00::5", port: 7600)
        _ = bench.accept(peer)
        _ = bench.advance(by: .milliseconds(20))
        let records = bench.handle(.command(.advertise(address))).claims(7).compactMap(\.record)
        #expect(records.contains { $0.id == GossipBench.id(5) && $0.address == address && $0.incarnation == 2 })
        _ = bench.handle(.command(.advertise(address)))
        #expect(bench.machine.me.incarnation == 2, "an unchanged address is not announced again")
    }

    @Test func newPeerAtSameAddressReplacesOldMember() throws {
        let bench = try GossipBench()
        let connection = bench.accept(peer)
        _ = bench.handle(.connection(connection, .resetByPeer))
        let dial = try #require(bench.nextDial())
        var successor = GossipBench.record(8)
        successor.address = peer.address
        #expect(bench.handle(.connection(dial.id, .established(successor))).events == [.joined(successor)])
        // The old member is challenged for 400 ms.
        #expect(bench.advance(by: .milliseconds(401)).events == [.dead(peer.id, cause: .replaced)])
    }

    @Test func advertisingAnotherMembersAddressOnlyTriggersDial() throws {
        let bench = try GossipBench()
        let old = bench.accept(peer)
        for id in bench.advance(by: .milliseconds(10)).dialIDs {
            _ = bench.handle(.connection(id, .timedOut))
        }
        var claimant = GossipBench.record(8)
        claimant.address = peer.address
        let effects = bench.handle(.connection(GossipMachine.inbound(9), .established(claimant)))
        #expect(effects.events == [.joined(claimant)])
        #expect(effects.dialled.contains(peer.address))
        // The new member responds at the shared address, but the old member responds too, so both stay.
        let id = try #require(effects.dialIDs.first)
        let challenge = try #require(bench.handle(.connection(id, .established(claimant))).pings(7).first)
        let ack = GossipMessage.ack(sequence: challenge.sequence, placement: 0, updates: [])
        let answered = bench.handle(.message(ack, from: peer.id, on: old))
        #expect(answered.events == [.addressConflict(peer.id, claimant.id)])
        #expect(bench.advance(by: .milliseconds(500)).events.isEmpty)
        #expect(bench.status(7) == .alive)
        #expect(bench.status(8) == .alive)
    }

    /// Two members can have the same address behind a proxy or in a shared network namespace. Neither may be declared dead, because a
    /// member that is declared dead clears its store.
    @Test func twoLiveMembersAtOneAddressBothStay() throws {
        let bench = try GossipBench()
        let old = bench.accept(peer)
        for id in bench.advance(by: .milliseconds(10)).dialIDs {
            _ = bench.handle(.connection(id, .timedOut))
        }
        var other = GossipBench.record(8)
        other.address = peer.address
        let dial = try #require(bench.handle(.connection(GossipMachine.inbound(9), .established(other))).dialIDs.first)
        let challenge = try #require(bench.handle(.connection(dial, .established(other))).pings(7).first)
        #expect(challenge.claims.map(\.status) == [.suspect], "the member is challenged but not yet declared dead")
        let refuted = MemberUpdate(Member(GossipBench.record(7, incarnation: 2), status: .alive), withRecord: false)
        let ack = GossipMessage.ack(sequence: challenge.sequence, placement: 0, updates: [refuted])
        #expect(bench.handle(.message(ack, from: peer.id, on: old)).events == [.addressConflict(peer.id, other.id)])
        // The conflict is already known, so further dials to the address do not trigger another challenge.
        for _ in 0..<3 {
            _ = bench.advance(by: .seconds(10), answering: [7, 8])
            let effects = bench.handle(.connection(GossipMachine.inbound(9), .timedOut))
            let again = bench.handle(.connection(GossipMachine.inbound(9), .established(other)))
            for id in (effects + again).dialIDs {
                #expect(bench.handle(.connection(id, .established(other))).pings(7).allSatisfy { $0.claims.isEmpty })
            }
        }
        #expect(bench.status(7) == .alive)
        #expect(bench.status(8) == .alive)
    }

    /// A new member appears at an old member's address. The old member is alive, but it answers its challenge too late and is declared
    /// dead. The old member then returns, and must not be declared dead again.
    @Test func returnOfReplacedMemberEmitsAddressConflict() throws {
        let bench = try GossipBench()
        let old = bench.accept(peer)
        var other = GossipBench.record(8)
        other.address = peer.address
        let connect = { (accepted: UInt64) in
            let effects = bench.handle(.connection(GossipMachine.inbound(accepted), .established(other)))
            return effects.dialIDs.flatMap { bench.handle(.connection($0, .established(other))) }
        }
        _ = connect(8)
        #expect(bench.advance(by: .milliseconds(401)).events == [.dead(peer.id, cause: .replaced)])
        let back = MemberUpdate(Member(GossipBench.record(7, incarnation: 2), status: .alive), withRecord: false)
        let events = bench.handle(.message(.updates(placement: 0, [back]), from: peer.id, on: old)).events
        #expect(events.contains(.addressConflict(peer.id, other.id)))
        #expect(bench.status(7) == .alive)
        #expect(connect(9).pings(7).isEmpty)
        #expect(bench.advance(by: .milliseconds(401)).events.isEmpty)
    }

    @Test func newMemberIsDialledBackAndNotifiedIfUnreachable() throws {
        let bench = try GossipBench()
        let connection = GossipMachine.inbound(1)
        var dials = bench.handle(.connection(connection, .established(peer))).dialIDs
        #expect(dials.count == 1)
        dials = bench.handle(.connection(dials[0], .timedOut)).dialIDs
        #expect(dials.count == 1, "sent twice, because a packet may be lost")
        #expect(bench.handle(.connection(dials[0], .timedOut)).sent(to: 7) == [.unreachable(peer.address)])
        let report = GossipMessage.unreachable(GossipNetwork.address(5))
        #expect(bench.handle(.message(report, from: peer.id, on: connection)).events == [.addressUnreachable(GossipNetwork.address(5))])
        #expect(bench.handle(.message(report, from: peer.id, on: connection)).events.isEmpty, "one warning per 10 minutes")
    }

    /// If two processes have the same ID, the one that started later generates a new ID. Clones of one snapshot have equal start times. In
    /// that case, the process that dialled generates the new ID.
    @Test(arguments: [
        (hlc: UInt64(1), isInbound: true, loses: true), (9, true, false), (5, true, false), (5, false, true), (9, false, false),
    ])
    func laterOfTwoDuplicatesGivesUpItsID(hlc: UInt64, isInbound: Bool, loses: Bool) throws {
        var me = GossipBench.record(5)
        me.hlc = ClockReading(rawValue: 5)
        let bench = try GossipBench(me: me)
        var duplicate = me
        duplicate.address = GossipNetwork.address(9)
        duplicate.hlc = ClockReading(rawValue: hlc)
        var id = GossipMachine.inbound(1)
        if !isInbound {
            id = try #require(bench.handle(.discovered([duplicate.address], failed: false)).dialIDs.first)
        }
        let effects = bench.handle(.connection(id, .established(duplicate)))
        #expect(effects.events == (loses ? [.duplicateIdentity] : []))
        #expect(effects.contains(.close(id, .protocolError)))
        #expect(bench.machine.snapshot().members.count == 1)
    }

    // MARK: Healing

    @Test func deadMembersAreRetriedWithIncreasingIntervals() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let death = Member(peer, status: .dead, cause: .silent, since: bench.now.reading)
        learn(death, bench, connection)
        func dials(during duration: Duration) -> Int {
            var count = 0
            for _ in 0..<Int(duration.components.seconds) {
                let effects = keepAlive(bench, connection, of: 3, seconds: 1)
                #expect(effects.events.isEmpty)
                for (id, address) in zip(effects.dialIDs, effects.dialled) {
                    if address == peer.address {
                        count += 1
                    }
                    _ = bench.handle(.connection(id, .timedOut))
                }
            }
            return count
        }
        #expect((9...11).contains(dials(during: .seconds(10))), "every second at first")
        #expect((9...11).contains(dials(during: .seconds(50))), "every 5 s")
        _ = dials(during: .seconds(560))
        #expect((9...11).contains(dials(during: .seconds(300))), "every 30 s")
    }

    private func learn(_ death: Member, _ bench: GossipBench, _ connection: ConnectionID) {
        let claim = MemberUpdate(death, withRecord: true)
        _ = bench.handle(.message(.updates(placement: 0, [claim]), from: GossipBench.id(3), on: connection))
    }

    @Test func wronglyDeclaredMemberIsNotifiedOnContactAndReturns() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        learn(Member(peer, status: .dead, cause: .silent, since: bench.now.reading), bench, connection)
        var dial = try #require(bench.nextDial())
        while dial.address != peer.address {
            dial = try #require(bench.nextDial())
        }
        let contact = bench.handle(.connection(dial.id, .established(peer)))
        #expect(contact.claims(7).contains { $0.id == peer.id && $0.status == .dead })
        #expect(bench.status(7) == .dead)
        let back = GossipBench.record(7, incarnation: 2)
        let update = MemberUpdate(Member(back, status: .alive), withRecord: false)
        #expect(bench.handle(.message(.updates(placement: 0, [update]), from: peer.id, on: dial.id)).events == [.returned(back)])
    }

    /// A paused member resumes and reads a message that says that it is suspected. The member refutes the suspicion, but does not know that
    /// it has also been declared dead.
    @Test func returningMemberReceivesItsDeathReport() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        learn(Member(peer, status: .dead, cause: .silent, since: bench.now.reading), bench, connection)
        func sendsUpdate(_ effects: [GossipMachine.Effect]) -> Bool {
            effects.claims(7).contains { $0.id == peer.id && $0.status == .dead && $0.incarnation == 1 }
        }
        let back = GossipBench.record(7, incarnation: 2)
        let effects = bench.handle(.connection(1 << 62, .established(back)))
        #expect(effects.events == [.returned(back)])
        #expect(sendsUpdate(effects))
        // The machine repeats the death report until the member confirms it by raising its incarnation again.
        _ = bench.handle(.connection(1 << 62, .resetByPeer))
        let again = try #require(bench.nextDial()).id
        #expect(sendsUpdate(bench.handle(.connection(again, .established(back)))))
        let update = MemberUpdate(Member(GossipBench.record(7, incarnation: 3), status: .alive), withRecord: false)
        _ = bench.handle(.message(.updates(placement: 0, [update]), from: peer.id, on: again))
        _ = bench.handle(.connection(again, .resetByPeer))
        let last = try #require(bench.nextDial()).id
        #expect(!sendsUpdate(bench.handle(.connection(last, .established(GossipBench.record(7, incarnation: 3))))))
    }

    /// The machine first learns of the member's return from another peer's gossip.
    @Test func returnSeenInGossipSendsDeathReportOnOpenConnection() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        learn(Member(peer, status: .dead, cause: .silent, since: bench.now.reading), bench, connection)
        _ = bench.accept(peer)
        let update = MemberUpdate(Member(GossipBench.record(7, incarnation: 2), status: .alive), withRecord: true)
        let effects = bench.handle(.message(.updates(placement: 0, [update]), from: GossipBench.id(3), on: connection))
        #expect(effects.claims(7).contains { $0.id == peer.id && $0.status == .dead && $0.incarnation == 1 })
    }

    @Test func invalidOwnRecordThrows() {
        var record = GossipBench.record(1)
        record.weight = 1_001
        let error = #expect(throws: OwnRecordError.self) { try GossipMachine(GossipConfiguration(), me: record, seed: 1) }
        #expect(error?.problem == .weight)
    }
}
