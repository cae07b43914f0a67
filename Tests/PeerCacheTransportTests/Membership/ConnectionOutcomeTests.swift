import PeerCacheCore
import PeerCacheMembership
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests how failed dials and closed connections on real sockets are reported to the membership protocol.
@Suite(.realTime, .timeLimit(.minutes(2))) struct ConnectionOutcomeTests {
    private let id = PeerID(high: 0xF0, low: 1)

    /// Runs `body` with a transport that dials the listener.
    private func dialling(_ listener: RawListener, _ body: (TransportFixture) async throws -> Void) async throws {
        let seed = listener.address
        let bench = try await TransportFixture {
            $0.discovery = { [seed] }
            $0.gossip.dialTimeout = .milliseconds(200)
        }
        do {
            try await body(bench)
        } catch {
            listener.stop()
            await bench.stop()
            throw error
        }
        listener.stop()
        await bench.stop()
    }

    private func firstEvidence(_ bench: TransportFixture) async throws -> GossipMachine.ConnectionOutcome? {
        _ = try await eventually { !bench.evidence.isEmpty }
        return bench.evidence.first
    }

    /// The kernel still accepts connections for a paused process.
    @Test func acceptedButUnansweredDialTimesOut() async throws {
        let listener = try RawListener()
        try await dialling(listener) { bench in
            let evidence = try await firstEvidence(bench)
            #expect(evidence == .timedOut)
        }
    }

    @Test func dialToFullBacklogTimesOut() async throws {
        let listener = try RawListener(backlog: 0)
        let occupant = try RawPeer(port: listener.address.port)
        try await dialling(listener) { bench in
            let evidence = try await firstEvidence(bench)
            #expect(evidence == .timedOut)
        }
        withExtendedLifetime(occupant) {}
    }

    @Test func dialToClosedPortIsRefused() async throws {
        let listener = try RawListener()
        listener.stop()
        try await dialling(listener) { bench in
            let evidence = try await firstEvidence(bench)
            #expect(evidence == .refused)
        }
    }

    @Test(arguments: [true, false]) func dialClosedDuringHandshakeIsRefused(byReset: Bool) async throws {
        let listener = UncheckedBox(try RawListener())
        try await dialling(listener.value) { bench in
            async let serving: Void = RawPeer.blocking {
                guard let peer = listener.value.accept() else { return }
                if byReset {
                    peer.closeByReset()
                }
            }
            let evidence = try await firstEvidence(bench)
            #expect(evidence == .refused)
            try await serving
        }
    }

    /// A peer dials a web server if discovery returns the application's port. The peer must recognize the HTTP response even if that
    /// response is shorter than a handshake answer.
    @Test(arguments: [0, 200]) func webServerIsReportedAsForeignHTTP(bodyBytes: Int) async throws {
        let listener = UncheckedBox(try RawListener())
        try await dialling(listener.value) { bench in
            async let serving: Void = RawPeer.blocking {
                guard let peer = listener.value.accept() else { return }
                let head = "HTTP/1.1 400 Bad Request\r\ncontent-length: \(bodyBytes)\r\n\r\n"
                _ = peer.write(Array(head.utf8) + [UInt8](repeating: 32, count: bodyBytes))
                _ = peer.readAll()
            }
            let evidence = try await firstEvidence(bench)
            #expect(evidence == .foreign(.http))
            try await serving
        }
    }

    @Test(arguments: [true, false]) func closeWithoutGoodbyeIsReportedAsBroken(byReset: Bool) async throws {
        try await TransportFixture.run { bench in
            var peer: RawPeer? = try await bench.peer(id).0
            if byReset {
                peer?.closeByReset()
            } else {
                peer?.closeBothWays()
            }
            peer = nil
            // A write may see the reset before a read does. The membership protocol treats both outcomes the same.
            #expect(
                try await eventually { bench.evidence.contains(.closedByPeer(nil)) || byReset && bench.evidence.contains(.resetByPeer) },
                "\(bench.evidence)"
            )
        }
    }

    @Test(arguments: [Goodbye.idle, .duplicate, .replaced, .leaving, .protocolError])
    func goodbyeIsReportedWithItsReason(goodbye: Goodbye) async throws {
        try await TransportFixture.run { bench in
            let (peer, _) = try await bench.peer(id)
            #expect(peer.write(SampleFrame.bytes(of: [.goodbye(goodbye)])))
            peer.closeBothWays()
            #expect(try await eventually { bench.evidence.contains(.closedByPeer(goodbye)) }, "\(bench.evidence)")
        }
    }

    /// Both peers dial, so one of the two connections is closed. That must not cause a suspicion.
    @Test func closingDuplicateCausesNoSuspicion() async throws {
        let addresses = Recorder<PeerAddress>()
        let configure: (inout TransportConfiguration) -> Void = {
            $0.discovery = { addresses.all }
            $0.gossip.resolveEveryAlone = .milliseconds(50)
            $0.gossip.resolveEveryPartial = .milliseconds(50)
        }
        let benches = [
            try await TransportFixture(PeerID(high: 1, low: 1), configure: configure),
            try await TransportFixture(PeerID(high: 2, low: 2), configure: configure),
        ]
        for bench in benches {
            addresses.append(bench.address)
        }
        func opened(_ bench: TransportFixture) -> Int {
            Int(bench.transport.counts.connectionsOpened)
        }
        func ended(_ bench: TransportFixture) -> Int {
            bench.evidence.count {
                if case .closedByPeer = $0 {
                    true
                } else {
                    false
                }
            }
        }
        #expect(
            try await eventually { opened(benches[0]) == opened(benches[1]) && benches.allSatisfy { opened($0) == ended($0) + 1 } },
            "\(benches.map { ($0.transport.counts, $0.evidence) })"
        )
        await benches[0].stop()
        #expect(
            try await eventually { benches[1].events.contains(.left(PeerID(high: 1, low: 1))) },
            "\(benches.map { ($0.events, $0.evidence) })"
        )
        for bench in benches {
            let isSuspected = bench.events.contains {
                if case .suspected = $0 {
                    true
                } else {
                    false
                }
            }
            #expect(!isSuspected)
            #expect(!bench.evidence.contains(.resetByPeer), "\(bench.evidence)")
        }
        await benches[1].stop()
    }
}
