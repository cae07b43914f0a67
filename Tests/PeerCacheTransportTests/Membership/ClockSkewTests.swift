import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests connections between a peer with a skewed clock and one with a correct clock.
@Suite(.realTime, .timeLimit(.minutes(1))) struct ClockSkewTests {
    private static let skew = TimeSpan.seconds(60)

    private static let ahead: @Sendable () -> WallTime = { ClusterClock.wallNow + skew }

    /// If both peers have just started, the clock that is behind moves forward, regardless of which peer dials.
    @Test(arguments: [true, false]) func newPeersAgreeOnLaterClock(isDialledByTheOneAhead: Bool) async throws {
        let right = ClusterClock()
        let wrong = ClusterClock(wall: Self.ahead)
        let listener = try await TransportFixture(PeerID(high: 1, low: 1), clock: isDialledByTheOneAhead ? right : wrong)
        let seed = listener.address
        let dialer = try await TransportFixture(PeerID(high: 2, low: 2), clock: isDialledByTheOneAhead ? wrong : right) {
            $0.discovery = { [seed] }
        }
        _ = try await dialer.connection(to: PeerID(high: 1, low: 1))
        _ = try await listener.connection(to: PeerID(high: 2, low: 2))
        #expect(right.reading().time > ClusterClock.wallNow + Self.skew / 2)
        #expect(
            !(dialer.events + listener.events).contains {
                if case .clockSkew = $0 {
                    true
                } else {
                    false
                }
            }
        )
        await dialer.stop()
        await listener.stop()
    }

    /// If a new peer's clock is ahead, the new peer must restart and adopt the established peer's time.
    @Test(arguments: [true, false]) func newPeerDoesNotMoveEstablishedClock(isDialledByTheOneAhead: Bool) async throws {
        let running = ClusterClock(age: .milliseconds(3_600_000))
        let wrong = ClusterClock(wall: Self.ahead)
        let listener = try await TransportFixture(PeerID(high: 1, low: 1), clock: isDialledByTheOneAhead ? running : wrong)
        let seed = listener.address
        let dialer = try await TransportFixture(PeerID(high: 2, low: 2), clock: isDialledByTheOneAhead ? wrong : running) {
            $0.discovery = { [seed] }
        }
        for await _ in (isDialledByTheOneAhead ? dialer : listener).transport.clockResets {
            break
        }
        #expect(!running.adoptClusterTime())
        #expect(wrong.adoptClusterTime())
        #expect(wrong.reading().time < ClusterClock.wallNow + Self.skew / 2)
        #expect(running.reading().time < ClusterClock.wallNow + Self.skew / 2)
        await dialer.stop()
        await listener.stop()
    }

    @Test func nextReadingNeverExceedsItsLimit() {
        let clock = ClusterClock()
        let now = clock.reading().time
        #expect(clock.nextReading(above: .zero, until: now - .milliseconds(1)) == nil)
        #expect(clock.nextReading(above: .zero, until: now + .seconds(60)) != nil)
        // Both the hybrid clock and the `above` argument can be ahead of the wall clock.
        #expect(clock.merge(ClockReading(at: now + .seconds(5))))
        #expect(clock.nextReading(above: .zero, until: now + .seconds(4)) == nil)
        #expect(clock.nextReading(above: ClockReading(at: now + .seconds(8)), until: now + .seconds(7)) == nil)
        #expect(clock.reading().time >= now + .seconds(8), "the clock advances even if a reading is refused")
        #expect(clock.nextReading(above: .zero, until: now + .seconds(60)) != nil)
    }

    /// The transport must reject a peer whose clock is too far behind, instead of waiting for that peer to close the connection. Otherwise,
    /// the peer would briefly become a member and be assigned slots.
    @Test func helloTooFarBehindIsRejected() async throws {
        try await run { bench in
            let behind = try bench.introduction(of: Self.id, reading: ClockReading(at: ClusterClock.wallNow - Self.skew))
            #expect(try await goodbyes(to: behind, at: bench.port) == [.clockSkew])
            #expect(
                !bench.events.contains {
                    if case .joined = $0 {
                        true
                    } else {
                        false
                    }
                },
                "\(bench.events)"
            )
            #expect(
                try await eventually {
                    bench.events.contains {
                        if case .clockSkew = $0 {
                            true
                        } else {
                            false
                        }
                    }
                }
            )
        }
    }

    /// The clocks agreed when the peers connected. If a later frame is far ahead, one of the hosts must have been suspended. The transport
    /// closes the connection, so that the next handshake can determine which clock is wrong.
    @Test func frameTooFarAheadClosesConnection() async throws {
        try await run { bench in
            let ahead = ClockReading(at: ClusterClock.wallNow + Self.skew)
            let frame = SampleFrame.bytes(of: [.request(OwnedRequest(kind: .readClock))], reading: ahead)
            let script = try bench.introduction(of: Self.id) + frame
            #expect(try await goodbyes(to: script, at: bench.port) == [.idle])
            #expect(bench.transport.clock.reading() < ahead, "the skewed clock must not be merged")
        }
    }

    private static let id = PeerID(high: 0xF0, low: 1)

    /// Runs `body` with a transport that has been up for an hour.
    private func run(_ body: (TransportFixture) async throws -> Void) async throws {
        let bench = try await TransportFixture(clock: ClusterClock(age: .milliseconds(3_600_000)))
        do {
            try await body(bench)
        } catch {
            await bench.stop()
            throw error
        }
        await bench.stop()
    }

    /// Sends `script` from a raw peer, and returns the goodbyes received before the connection closes.
    private func goodbyes(to script: [UInt8], at port: UInt16) async throws -> [Goodbye] {
        try await RawPeer.blocking {
            let peer = try RawPeer(port: port)
            var goodbyes: [Goodbye] = []
            guard peer.write(script), peer.readAnswer() else { return goodbyes }
            while let messages = peer.read() {
                for case .goodbye(let goodbye) in messages {
                    goodbyes.append(goodbye)
                }
            }
            return goodbyes
        }
    }
}
