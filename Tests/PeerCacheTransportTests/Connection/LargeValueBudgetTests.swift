import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing
import PeerCacheTestTraits

/// Checks that senders of large values wait for memory, and stop waiting when they are cancelled or time out.
@Suite(.realTime, .timeLimit(.minutes(2))) struct LargeValueBudgetTests {
    private let id = PeerID(high: 0xF0, low: 1)
    private static let megabyte = 1 << 20

    private func call(
        _ connection: PeerConnection,
        within time: Duration = .seconds(1000),
        isLeft: (@Sendable () -> Bool)? = nil
    ) async -> PeerCallError? {
        let deadline = ClusterClock.monotonicNow + TimeSpan(time)
        let value = ByteBuffer(repeating: 1, count: Self.megabyte)
        let answer = await connection.call(deadline: deadline, large: value, isAbandoned: isLeft) { id, frames in
            var request = WireRequest(kind: .set, cache: UnsafeRawBufferPointer(start: nil, count: 0))
            request.id = id
            request.chunkedBytes = UInt64(Self.megabyte)
            frames.append(request)
        }
        if let error = answer.error {
            return error
        }
        return nil
    }

    /// Runs `body` with a connection whose peer does not read, after two 1 MiB values have used up the budget for large values.
    private func withFullConnection(_ body: @escaping @Sendable (PeerConnection, UncheckedBox<RawPeer>) async throws -> Void) async throws {
        try await TransportFixture.run(limits: {
            $0.largeBytesMax = 2 << 20
            $0.writeTimeout = .seconds(1000)
        }) { bench in
            let (peer, connection) = try await bench.peer(id, windowBytes: 64 << 10)
            let box = UncheckedBox(peer)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<2 {
                    group.addTask { _ = await call(connection) }
                }
                #expect(try await eventually { connection.requestsInFlight == 2 })
                try await body(connection, box)
                box.value.closeBothWays()
                try await group.waitForAll()
            }
        }
    }

    @Test func queuedCallFailsOnCancellationOrDeadline() async throws {
        try await withFullConnection { connection, _ in
            let cancelled = Task { await call(connection) }
            #expect(await call(connection, within: .milliseconds(300)) == .overloaded)
            #expect(connection.requestsInFlight == 2)
            cancelled.cancel()
            #expect(await cancelled.value == .cancelled)
        }
    }

    /// This models strict writes with one voter that does not read its socket. The writes complete without that voter, so nothing slows the
    /// callers down. Without a limit, each value would stay queued until its deadline.
    @Test func abandonedLargeValuesAreBounded() async throws {
        try await withFullConnection { connection, _ in
            let left = Recorder<Bool>()
            let over = Recorder<PeerCallError?>()
            let waiting = Task { await call(connection) { false } }
            let copies = (0..<5).map { _ in
                Task { over.append(await call(connection) { !left.all.isEmpty }) }
            }
            try await Task.sleep(for: .milliseconds(300))
            #expect(over.all.isEmpty, "the calls still have waiting callers")
            left.append(true)
            #expect(try await eventually { over.all.count == 3 }, "two 1 MB values may stay queued")
            #expect(over.all.allSatisfy { $0 == .overloaded })
            waiting.cancel()
            for copy in copies {
                copy.cancel()
            }
            #expect(await waiting.value == .cancelled)
            for copy in copies {
                await copy.value
            }
            #expect(over.all.count == 5)
        }
    }

    @Test func queuedCallsFailWhenConnectionCloses() async throws {
        try await withFullConnection { connection, peer in
            async let waiting = call(connection)
            #expect(await call(connection, within: .milliseconds(200)) == .overloaded)
            peer.value.closeBothWays()
            #expect(await waiting == .unreachable)
        }
    }

    @Test func largeResponsesAreAdmittedInOrder() async throws {
        try await TransportFixture.run(limits: { $0.largeBytesMax = 2 << 20 }) { bench in
            let (peer, connection) = try await bench.peer(id)
            let started = Recorder<UInt64>()
            for id in 1...4 as ClosedRange<UInt64> {
                connection.reserve(for: Self.megabyte, request: id, isRetainedByQueue: false) { started.append(id) }
            }
            #expect(started.all == [1, 2])
            // The peer cancels the third request and then sends another request. Once that request has been handled, the cancellation has
            // been handled too.
            var frames = OutboundFrames()
            frames.append(cancel: 3)
            var request = WireRequest(kind: .get, cache: UnsafeRawBufferPointer(start: nil, count: 0))
            request.id = 5
            frames.append(request)
            _ = peer.write(Array(frames.take(reading: .zero).readableBytesView))
            #expect(try await eventually { bench.handler.requests == 1 })
            connection.releaseReservation(bytes: Self.megabyte)
            #expect(started.all == [1, 2, 4])
            peer.closeBothWays()
        }
    }
}
