import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests a transport on a real socket against peers that pass the handshake and then violate the protocol.
@Suite(.realTime, .timeLimit(.minutes(2))) struct HostilePeerTests {
    private func id(_ number: Int) -> PeerID {
        PeerID(high: 0xF0, low: UInt64(number))
    }

    /// Each client sends its handshake and immediately resets the connection. The transport then fails to write its handshake answer, but
    /// it still reads the rest of the client's data. The connection must not remain registered as established.
    @Test func resetDuringHandshakeLeavesNoConnection() async throws {
        try await TransportFixture.run { bench in
            let introductions = try (1...300).map { try bench.introduction(of: id($0)) }
            let port = bench.port
            try await RawPeer.blocking {
                for introduction in introductions {
                    let peer = try RawPeer(port: port)
                    _ = peer.write(introduction)
                    peer.closeByReset()
                }
            }
            // Once this last connection is established, all earlier ones have been processed.
            let introduction = try bench.introduction(of: id(999))
            let peer = try await RawPeer.blocking {
                let peer = try RawPeer(port: port)
                _ = peer.write(introduction)
                return UncheckedBox(peer)
            }
            let isAlone = try await eventually { bench.transport.directory.all().map(\.peer) == [id(999)] }
            #expect(isAlone, "\(bench.transport.directory.all().count) connections")
            withExtendedLifetime(peer) {}
        }
    }

    /// Data that follows a goodbye is ignored, so it must not be buffered.
    @Test(arguments: [Goodbye.idle, .replaced, .leaving, .protocolError]) func goodbyeClosesConnection(goodbye: Goodbye) async throws {
        try await TransportFixture.run { bench in
            let introduction = try bench.introduction(of: id(1))
            let port = bench.port
            let isCut = try await RawPeer.blocking {
                let peer = try RawPeer(port: port)
                _ = peer.write(introduction + SampleFrame.bytes(of: [.goodbye(goodbye)]))
                let flood = SampleFrame.bytes(of: [.chunk(id: 1, isResponse: false, bytes: [UInt8](repeating: 1, count: 200_000))])
                for _ in 0..<300 where !peer.write(flood) {
                    return true
                }
                return false
            }
            #expect(isCut, "60 MB were accepted after the goodbye")
        }
    }

    /// When many callers request values at once, a response that does not fit in the send queue is replaced with `overloaded`. Responses
    /// without a value are still sent, and the connection stays open.
    @Test func responsesBeyondQueueLimitBecomeOverloaded() async throws {
        try await TransportFixture.run(limits: { $0.outboundBytesMax = 100_000 }) { bench in
            let (peer, _) = try await bench.peer(id(1))
            let box = UncheckedBox(peer)
            let value = [UInt8](repeating: 3, count: 10_000)
            bench.handler.onRequest.withLock { handler in
                handler = { id, connection in
                    value.withUnsafeBytes { bytes in
                        var response = WireResponse(id: id, status: .ok)
                        if !id.isMultiple(of: 3) {
                            response.value = bytes
                        }
                        connection.respond(response)
                    }
                }
            }
            for _ in 0..<3 {
                let answers = try await RawPeer.blocking {
                    var frames = OutboundFrames()
                    for id in 1...30 as ClosedRange<UInt64> {
                        var request = WireRequest(kind: .get, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                        request.id = id
                        frames.append(request)
                    }
                    _ = box.value.write(Array(frames.take(reading: .zero).readableBytesView))
                    var answers: [UInt64: ResponseStatus] = [:]
                    while answers.count < 30, let messages = box.value.read() {
                        for case .response(let response) in messages {
                            answers[response.id] = response.status
                        }
                    }
                    return answers
                }
                #expect(answers.count == 30)
                #expect(answers.allSatisfy { $0.value == .ok || $0.value == .overloaded })
                #expect(answers.allSatisfy { $0.value == .ok || !$0.key.isMultiple(of: 3) })
                #expect(answers.values.contains(.overloaded))
                #expect(answers[1] == .ok)
            }
        }
    }

    /// Unsolicited chunked responses must not use up the memory that a real response needs.
    @Test func unsolicitedChunkedResponsesReserveNoMemory() async throws {
        try await TransportFixture.run { bench in
            let introduction = try bench.introduction(of: id(1))
            let port = bench.port
            let value = [UInt8](repeating: 3, count: 1000)
            async let served: Bool = RawPeer.blocking {
                let peer = try RawPeer(port: port)
                var unsolicited = OwnedResponse(id: 0, status: .ok)
                unsolicited.chunkedBytes = UInt64(ConnectionLimits().valueBytesMax)
                let unsolicitedFrames = (1...64).flatMap { number in
                    unsolicited.id = UInt64(number) << 40 | 77
                    return SampleFrame.bytes(of: [.response(unsolicited)])
                }
                guard peer.write(introduction + unsolicitedFrames), peer.readAnswer() else { return false }
                while let messages = peer.read() {
                    for case .request(let request) in messages {
                        var response = OwnedResponse(id: request.id, status: .ok)
                        response.chunkedBytes = UInt64(value.count)
                        let chunk = OwnedMessage.chunk(id: request.id, isResponse: true, bytes: value)
                        return peer.write(SampleFrame.bytes(of: [.response(response), chunk])) && peer.read() != nil
                    }
                }
                return false
            }
            let connection = try await bench.connection(to: id(1))
            let answer = await connection.call(deadline: ClusterClock.monotonicNow + .seconds(20)) { id, frames in
                var request = WireRequest(kind: .get, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                frames.append(request)
            }
            guard case .value(let found, _, _) = answer else {
                Issue.record("\(answer)")
                return
            }
            #expect(found.bytes == ByteBuffer(bytes: value))
            #expect(try await served)
        }
    }

    /// New calls on a draining connection would fail immediately, so the directory must stop returning it.
    @Test func drainingDuplicateConnectionGetsNoNewCalls() async throws {
        try await TransportFixture.run { bench in
            let introduction = try bench.introduction(of: id(1))
            let port = bench.port
            let peer = try await RawPeer.blocking {
                let peer = try RawPeer(port: port)
                _ = peer.write(introduction)
                return UncheckedBox(peer)
            }
            let directory = bench.transport.directory
            let connection = try await bench.connection(to: id(1))
            async let unanswered = connection.call(deadline: .distantFuture) { id, frames in
                var request = WireRequest(kind: .get, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                frames.append(request)
            }
            #expect(try await eventually { connection.requestsInFlight == 1 })
            _ = peer.value.write(SampleFrame.bytes(of: [.goodbye(.duplicate)]))
            #expect(try await eventually { directory.connection(to: id(1)) == nil })
            #expect(connection.requestsInFlight == 1, "the request stays in flight until the connection closes")
            peer.value.closeBothWays()
            #expect(await unanswered.error == .closed)
        }
    }

    /// Gossip can arrive faster than `GossipMachine` handles it. The excess is dropped instead of being queued without limit.
    @Test func gossipFloodIsDropped() async throws {
        try await TransportFixture.run { bench in
            let introduction = try bench.introduction(of: id(1))
            let port = bench.port
            let members = (1...2000).map { number in
                var record = MemberRecord(id: PeerID(high: UInt64(number), low: UInt64(number)), address: ClosedPorts.first)
                record.weight = 0
                return Member(record, status: .left, since: ClockReading(rawValue: 1))
            }
            let sync = OwnedMessage.gossip(.sync(members))
            let flood = Array(repeatElement(SampleFrame.bytes(of: [sync]), count: 20).joined())
            let peer = try await RawPeer.blocking {
                let peer = try RawPeer(port: port)
                _ = peer.write(introduction)
                return UncheckedBox(peer)
            }
            let connection = try await bench.connection(to: id(1))
            let isWritten = try await RawPeer.blocking { (1...5).allSatisfy { _ in peer.value.write(flood) } }
            #expect(isWritten)
            // The queue drains, and the connection still works.
            let ping = GossipMessage.ping(sequence: 1, placement: 1, updates: [])
            _ = peer.value.write(SampleFrame.bytes(of: [.gossip(ping), .request(OwnedRequest(kind: .readClock))]))
            #expect(try await eventually { bench.handler.requests == 1 })
            #expect(try await eventually { connection.gossipQueued == 0 })
            #expect(connection.gossipQueuedPeak <= PeerConnection.gossipQueuedMax)
        }
    }
}

/// Passes a non-`Sendable` value between tasks. This is safe only if one task at a time uses the value.
struct UncheckedBox<Value>: @unchecked Sendable {
    let value: Value

    init(_ value: Value) {
        self.value = value
    }
}
