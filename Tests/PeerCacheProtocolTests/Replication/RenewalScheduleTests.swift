import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct RenewalScheduleTests {
    private static let tick = TimeSpan.milliseconds(100)

    /// The member with the highest ID, whose own vote counts least.
    private struct Peer {
        var lease: OwnershipLease
        var schedule = RenewalSchedule()
        var now = MonotonicTime.zero
        var unresponsive: [PeerID] = []

        init(among count: Int) throws {
            let ids = (1...count).map { PeerID(high: UInt64($0), low: UInt64($0)) }
            let members = ids.map { Member(MemberRecord(id: $0, address: PeerAddress(host: "127.0.0.1", port: 1)), status: .alive) }
            let me = ids[count - 1]
            lease = OwnershipLease(me: me, duration: .seconds(3), writeDuration: GossipConfiguration().rejectionSpan)
            lease.update(MembershipView(me: me, members: members, version: 1, digest: 1), now: now)
            lease.join(now: now)
            lease.acknowledge(try #require(lease.pendingChange))
            now += tick
        }

        /// Runs a round, and advances to the start of the next one.
        @discardableResult
        mutating func renew(at pace: RenewalSchedule.Pace = .idle) -> RenewalSchedule.Round {
            let round = schedule.beginRound(for: lease, at: pace, now: now)
            for voter in round.voters where !unresponsive.contains(voter) {
                schedule.confirm(sentAt: now)
                lease.renew(by: voter, sentAt: now, now: now)
            }
            now += tick
            return round
        }
    }

    @Test(arguments: 2...17) func idlePeerAsksAtMostTwoVotersAndCanAlwaysWrite(size: Int) throws {
        var peer = try Peer(among: size)
        for _ in 0..<4 {
            var asked: Set<PeerID> = []
            for _ in 0..<8 {
                let round = peer.renew()
                asked.formUnion(round.voters)
                #expect(round.voters.count <= 2)
                #expect(peer.lease.writableUntil >= peer.now + Self.tick)
            }
            #expect(asked == Set(peer.lease.voters))
        }
    }

    @Test(arguments: 2...17) func writingPeerAsksAMajorityAtEachTick(size: Int) throws {
        var peer = try Peer(among: size)
        for _ in 0..<10 {
            let round = peer.renew(at: .writing)
            #expect(round.voters.count <= size / 2)
            #expect(peer.lease.writableUntil >= peer.now + .milliseconds(400))
        }
    }

    @Test(arguments: 0..<8) func everyVoterIsAskedWhileAMinorityIsUnresponsive(ticksBefore: Int) throws {
        var peer = try Peer(among: 16)
        for _ in 0..<8 + ticksBefore {
            peer.renew()
        }
        peer.unresponsive = Array(peer.lease.voters.prefix(7))
        for _ in 0..<10 {
            peer.renew()
            #expect(peer.lease.writableUntil >= peer.now)
        }
        #expect(peer.renew().voters.count == 15)

        peer.unresponsive = []
        peer.renew()
        #expect(peer.renew().pace == .idle)
    }

    @Test func paceStaysUpBetweenOccasionalWrites() throws {
        var peer = try Peer(among: 16)
        peer.renew(at: .writing)
        for _ in 1..<30 {
            #expect(peer.renew().pace == .writing)
        }
        #expect(peer.renew().pace == .idle)
    }

    @Test func lateAnswerDoesNotConfirmALaterRound() throws {
        var peer = try Peer(among: 2)
        peer.unresponsive = peer.lease.voters
        peer.renew()
        peer.renew()
        peer.schedule.confirm(sentAt: .zero)
        #expect(peer.renew().pace == .urgent)
    }

    @Test func everyVoterIsAskedAfterADisconnectionOrAPause() throws {
        var peer = try Peer(among: 16)
        peer.lease.disconnect(from: peer.lease.voters[14], now: peer.now)
        #expect(peer.renew().pace == .urgent)
        #expect(peer.renew().pace == .idle)
        peer.now += .milliseconds(300)
        #expect(peer.renew().pace == .urgent)
    }
}
