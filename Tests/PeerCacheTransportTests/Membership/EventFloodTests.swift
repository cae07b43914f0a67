import PeerCacheCore
import PeerCacheMembership
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@Suite(.realTime, .timeLimit(.minutes(1))) struct EventFloodTests {
    /// The `selfRefuted` event tells a peer that it was declared dead and must clear its store. That event must be delivered even during a
    /// flood of other events.
    @Test func noEventIsLost() async throws {
        try await TransportFixture.run { bench in
            let (peer, _) = try await bench.peer(PeerID(high: 0xF0, low: 1))
            let dead = Member(
                MemberRecord(id: TransportFixture.id, address: bench.address),
                status: .dead,
                cause: .silent,
                since: bench.transport.clock.reading()
            )
            let accusation = OwnedMessage.gossip(.updates(placement: 0, [MemberUpdate(dead, withRecord: false)]))
            let newcomers = (10_001...12_000).map { number in
                var record = MemberRecord(id: PeerID(high: UInt64(number), low: UInt64(number)), address: ClosedPorts.first)
                record.weight = 0
                return Member(record, status: .alive)
            }
            let lists = stride(from: 0, to: newcomers.count, by: 200).flatMap { start in
                SampleFrame.bytes(of: [.gossip(.sync(Array(newcomers[start..<start + 200])))])
            }
            let box = UncheckedBox(peer)
            #expect(try await RawPeer.blocking { box.value.write(SampleFrame.bytes(of: [accusation]) + lists) })
            let joined = {
                bench.events.count {
                    if case .joined = $0 {
                        true
                    } else {
                        false
                    }
                }
            }
            #expect(try await eventually { joined() == 2001 }, "\(joined())")
            let hasRefuted = bench.events.contains(.selfRefuted)
            #expect(hasRefuted)
        }
    }
}
