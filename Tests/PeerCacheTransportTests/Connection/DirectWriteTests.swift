import Foundation
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests requests that are written directly from the calling thread.
@Suite(.realTime, .timeLimit(.minutes(2))) struct DirectWriteTests {
    /// Sends a `set` request with a value of the given size. The peer responds without reading the request.
    private func call(_ connection: PeerConnection, bytes: Int, answeredBy peer: UncheckedBox<RawPeer>, number: UInt8 = 0) async throws {
        let answer = Recorder<Response>()
        let value = [UInt8](repeating: number, count: bytes)
        var sent: UInt64 = 0
        connection.call(now: ClusterClock.monotonicNow, deadline: .distantFuture, completion: { answer.append($0) }) {
            id,
            frames in
            sent = id
            value.withUnsafeBytes { value in
                var request = WireRequest(kind: .set, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                request.value = value
                frames.append(request)
            }
        }
        let response = SampleFrame.bytes(of: [.response(OwnedResponse(id: sent, status: .ok))])
        #expect(try await RawPeer.blocking { peer.value.write(response) })
        #expect(try await eventually { !answer.all.isEmpty })
        #expect(answer.all.first?.status == .ok)
    }

    /// If gossip is waiting to be sent, the next call goes through the event loop. The test therefore makes several attempts.
    @Test(arguments: [false, true]) func singleCallBypassesEventLoop(afterResponding: Bool) async throws {
        try await TransportFixture.run { bench in
            let (peer, connection) = try await bench.peer(PeerID(high: 0xF3, low: 1))
            let box = UncheckedBox(peer)
            var hasWaited = true
            var attempts = 0
            while hasWaited, attempts < 20 {
                attempts += 1
                try await call(connection, bytes: 1, answeredBy: box)
                if afterResponding {
                    connection.respond(WireResponse(id: 1, status: .ok))
                }
                hasWaited = try await RawPeer.blocking { Self.waits(connection, box.value) }
            }
            #expect(!hasWaited)
            peer.closeBothWays()
        }
    }

    /// Direct writes would make a peer that cannot answer look responsive. Gossip can also force a wait, so the test makes two calls.
    @Test func callDoesNotBypassAnEventLoopThatHasMissedItsSweep() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        defer { group.shutdownGracefully { _ in } }
        try await TransportFixture.run(on: group) { bench in
            let (peer, connection) = try await bench.peer(PeerID(high: 0xF3, low: 3))
            let box = UncheckedBox(peer)
            for _ in 0..<2 {
                try await call(connection, bytes: 1, answeredBy: box)
                #expect(try await RawPeer.blocking { Self.waits(connection, box.value, on: group, blockedFor: .milliseconds(200)) })
            }
            peer.closeBothWays()
        }
    }

    /// Blocks all event loops for up to a second, and returns whether a call had to wait for them.
    /// - Parameter blockedFor: How long the loops appear to have been blocked when the call is made.
    private static func waits(
        _ connection: PeerConnection,
        _ peer: RawPeer,
        on group: MultiThreadedEventLoopGroup = .singleton,
        blockedFor: TimeSpan = .zero
    ) -> Bool {
        let loops = Array(group.makeIterator())
        let areBusy = DispatchSemaphore(value: 0)
        let areFree = DispatchSemaphore(value: 0)
        let haveWaited = DispatchSemaphore(value: 0)
        let hasAnswer = DispatchSemaphore(value: 0)
        let waited = Recorder<Bool>()
        for loop in loops {
            loop.execute {
                areBusy.signal()
                waited.append(areFree.wait(timeout: .now() + 1) == .timedOut)
                haveWaited.signal()
            }
        }
        for _ in loops {
            areBusy.wait()
        }
        var sent: UInt64 = 0
        connection.call(
            now: ClusterClock.monotonicNow + blockedFor,
            deadline: .distantFuture,
            completion: { _ in hasAnswer.signal() }
        ) { id, frames in
            sent = id
            var request = WireRequest(kind: .set, cache: UnsafeRawBufferPointer(start: nil, count: 0))
            request.id = id
            frames.append(request)
        }
        var hasArrived = false
        while !hasArrived, let messages = peer.read() {
            hasArrived = messages.contains {
                if case .request(let request) = $0 {
                    request.id == sent
                } else {
                    false
                }
            }
        }
        for _ in loops {
            areFree.signal()
        }
        for _ in loops {
            haveWaited.wait()
        }
        // Respond, so that no call is left in flight.
        _ = peer.write(SampleFrame.bytes(of: [.response(OwnedResponse(id: sent, status: .ok))]))
        return !hasArrived || hasAnswer.wait(timeout: .now() + 20) == .timedOut || waited.all.contains(true)
    }

    /// The peer responds to requests without reading them. The socket buffer eventually fills up, so one request is only partly written.
    @Test func partialDirectWriteIsCompletedLater() async throws {
        try await TransportFixture.run { bench in
            let (peer, connection) = try await bench.peer(PeerID(high: 0xF3, low: 2), windowBytes: 65_536)
            let box = UncheckedBox(peer)
            let count = 100
            for number in 1...count {
                try await call(connection, bytes: 15_000, answeredBy: box, number: UInt8(truncatingIfNeeded: number))
            }
            let received = try await RawPeer.blocking {
                var received: [UInt8] = []
                while received.count < count, let messages = box.value.read() {
                    for case .request(let request) in messages where request.kind == .set {
                        received.append(request.value.count == 15_000 ? request.value.last ?? 0 : 0)
                    }
                }
                return received
            }
            #expect(received == (1...count).map { UInt8(truncatingIfNeeded: $0) })
            peer.closeBothWays()
        }
    }
}
