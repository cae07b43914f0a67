import PeerCacheCore
import Testing

@testable import PeerCacheTransport
import PeerCacheTestTraits

/// Tests the limits on unauthenticated clients, such as those that connect and then send nothing.
@Suite(.realTime, .timeLimit(.minutes(2))) struct HandshakeAdmissionTests {
    private func id(_ number: Int) -> PeerID {
        PeerID(high: 0xF1, low: UInt64(number))
    }

    private func openIdleConnections(
        _ bench: TransportFixture,
        _ count: Int,
        from hosts: ClosedRange<UInt8> = 1...1
    ) async throws
        -> UncheckedBox<
            [RawPeer]
        >
    {
        let port = bench.port
        return try await RawPeer.blocking {
            UncheckedBox(try hosts.flatMap { host in try (0..<count).map { _ in try RawPeer(port: port, from: host) } })
        }
    }

    private func member(_ bench: TransportFixture, _ id: PeerID) async throws -> UncheckedBox<RawPeer> {
        let introduction = try bench.introduction(of: id)
        let port = bench.port
        let member = try await RawPeer.blocking {
            let peer = try RawPeer(port: port)
            _ = peer.write(introduction)
            return UncheckedBox(peer)
        }
        _ = try await bench.connection(to: id)
        return member
    }

    /// One address may have 32 pending handshakes. Each additional handshake closes the oldest one, so a real member at the same address
    /// can still connect.
    @Test func perAddressLimitClosesOldestHandshake() async throws {
        try await TransportFixture.run { bench in
            let idle = try await openIdleConnections(bench, 35)
            #expect(try await eventually { bench.transport.counts.handshakesRefused == 3 })
            let member = try await member(bench, id(1))
            #expect(bench.transport.counts.handshakesRefused == 4)
            let isClosed = try await RawPeer.blocking { idle.value[0].read() == nil }
            #expect(isClosed)
            withExtendedLifetime(member) {}
        }
    }

    @Test func authenticatedConnectionsDoNotCountAsPending() async throws {
        try await TransportFixture.run { bench in
            var members: [UncheckedBox<RawPeer>] = []
            for number in 1...40 {
                members.append(try await member(bench, id(number)))
            }
            #expect(bench.transport.directory.all().count == 40)
            #expect(bench.transport.counts.handshakesRefused == 0)
            withExtendedLifetime(members) {}
        }
    }

    @Test func closedConnectionsDoNotCountAsPending() async throws {
        try await TransportFixture.run { bench in
            for number in 1...40 {
                _ = try await openIdleConnections(bench, 1)
                withExtendedLifetime(try await member(bench, id(number))) {}
            }
            #expect(bench.transport.counts.handshakesRefused == 0)
        }
    }

    /// An attacker can replay a captured hello, and each replay costs a key agreement.
    @Test func oneAddressCannotExhaustKeyAgreements() {
        let admission = HandshakeAdmission()
        let second: Int64 = 1_000_000_000
        var now = second
        for _ in 0..<50 {
            let granted = (0..<1000).count { _ in admission.allowsKeyAgreement(with: "192.0.2.1", now: MonotonicTime(nanoseconds: now)) }
            #expect(granted <= HandshakeAdmission.agreementsPerSecond / 2 + 1)
            for member in 0..<10 {
                #expect(admission.allowsKeyAgreement(with: "198.51.100.\(member)", now: MonotonicTime(nanoseconds: now)))
            }
            now += second / 10
        }
        // If no other address is connecting, one address may use almost the whole budget of key agreements.
        let alone = HandshakeAdmission()
        let granted = (0..<20).reduce(0) { sum, step in
            let now = MonotonicTime.zero + .seconds(1) + TimeSpan.milliseconds(100) * step
            return sum + (0..<100).count { _ in alone.allowsKeyAgreement(with: "192.0.2.1", now: now) }
        }
        #expect(granted >= 400)
    }

    #if os(Linux)  // Other systems have only one loopback address.
    @Test func globalLimitClosesOldestHandshake() async throws {
        try await TransportFixture.run { bench in
            let idle = try await openIdleConnections(bench, 8, from: 2...10)
            #expect(try await eventually { bench.transport.counts.handshakesRefused == 8 })
            let member = try await member(bench, id(1))
            #expect(bench.transport.counts.handshakesRefused == 9)
            withExtendedLifetime((idle, member)) {}
        }
    }
    #endif
}
