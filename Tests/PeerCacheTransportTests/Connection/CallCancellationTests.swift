import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Checks that a cancelled call returns immediately and leaves no request in flight, whenever the cancellation happens.
@Suite(.realTime, .timeLimit(.minutes(2))) struct CallCancellationTests {
    private let id = PeerID(high: 0xF0, low: 1)

    private func call(_ connection: PeerConnection, mustSend: Bool = false) async -> Response {
        await connection.call(deadline: .distantFuture, cancellation: mustSend ? .sendAnyway : .abort) { id, frames in
            var request = WireRequest(kind: .get, cache: UnsafeRawBufferPointer(start: nil, count: 0))
            request.id = id
            frames.append(request)
        }
    }

    /// Runs `body` with a connection to a peer that never responds.
    private func withUnresponsivePeer(_ body: (PeerConnection, RawPeer) async throws -> Void) async throws {
        try await TransportFixture.run { bench in
            let introduction = try bench.introduction(of: id)
            let port = bench.port
            let peer = try await RawPeer.blocking {
                let peer = try RawPeer(port: port)
                _ = peer.write(introduction)
                _ = peer.readAnswer()
                return UncheckedBox(peer)
            }
            try await body(try await bench.connection(to: id), peer.value)
        }
    }

    @Test func cancellingWaitingCallsFailsThem() async throws {
        try await withUnresponsivePeer { connection, _ in
            try await withThrowingTaskGroup(of: Bool.self) { group in
                for _ in 0..<50 {
                    group.addTask { await call(connection).error == .cancelled }
                }
                #expect(try await eventually { connection.requestsInFlight == 50 })
                group.cancelAll()
                for try await isCancelled in group {
                    #expect(isCancelled)
                }
            }
            #expect(connection.requestsInFlight == 0)
        }
    }

    /// The cancellation can arrive before the call is registered, between registering and suspending, or afterwards.
    @Test func cancellationRacingWithStartFailsCall() async throws {
        try await withUnresponsivePeer { connection, _ in
            for round in 0..<500 {
                let task = Task { await call(connection).error }
                if round % 2 == 0 {
                    await Task.yield()
                }
                task.cancel()
                #expect(await task.value == .cancelled)
            }
            #expect(connection.requestsInFlight == 0)
        }
    }

    /// A cancelled task sends its request only with `sendAnyway`. Replicated writes need this policy, because they must be sent even if
    /// the caller no longer waits for the response.
    @Test(arguments: [true, false]) func cancelledTaskSendsOnlyWithMustSend(mustSend: Bool) async throws {
        try await withUnresponsivePeer { connection, peer in
            let task = Task {
                while !Task.isCancelled {
                    await Task.yield()
                }
                return await call(connection, mustSend: mustSend).error
            }
            task.cancel()
            #expect(await task.value == .cancelled)
            #expect(connection.requestsInFlight == 0)
            // Send a marker, so that the peer knows when to stop reading.
            connection.post { _, frames in frames.append(cancel: 4711) }
            let box = UncheckedBox(peer)
            let requests = try await RawPeer.blocking {
                var requests = 0
                while let messages = box.value.read() {
                    for message in messages {
                        if case .request = message {
                            requests += 1
                        }
                        if case .cancel(4711) = message {
                            return requests
                        }
                    }
                }
                return -1
            }
            #expect(requests == (mustSend ? 1 : 0))
        }
    }
}
