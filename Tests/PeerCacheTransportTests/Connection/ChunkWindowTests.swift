import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests flow control for chunked values.
@Suite(.realTime, .serialized, .timeLimit(.minutes(1))) struct ChunkWindowTests {
    /// Simulates a link that needs `each` nanoseconds to send one chunk and has a round-trip time of `delay` nanoseconds.
    /// - Parameter tails: Whether every fifth chunk is a short one that takes almost no time.
    /// - Returns: The link's utilization and the final window size.
    private func run(each: Int64, delay: Int64, tails: Bool = false, chunks: Int = 2_000) -> (share: Double, size: Int) {
        var window = ChunkWindow()
        var used: Int64 = 0
        var now: Int64 = 0
        var lineFree: Int64 = 0
        var taken: [Int64] = []
        var next = 0
        for index in 0..<chunks {
            let isWhole = !tails || index % 5 != 4
            while !window.isOpen {
                now = max(now, taken[next])
                window.acknowledged(1, at: MonotonicTime(nanoseconds: now))
                next += 1
            }
            window.sent(at: MonotonicTime(nanoseconds: now), isFullSize: isWhole)
            lineFree = max(now, lineFree) + (isWhole ? each : 1)
            used += isWhole ? each : 1
            taken.append(lineFree + delay)
        }
        return (Double(used) / Double(taken[chunks - 1]), window.size)
    }

    @Test func windowStaysSmallOnLowLatencyLink() {
        // Links of 10 and 1 Gbit/s with negligible latency.
        for each in [200_000, 2_000_000] as [Int64] {
            let (share, size) = run(each: each, delay: 50_000)
            #expect(share > 0.75)
            #expect(size <= 2)
        }
    }

    @Test func windowGrowsOnHighLatencyLink() {
        let (near, size) = run(each: 200_000, delay: 1_000_000)
        #expect(near > 0.9)
        #expect((5...9).contains(size))
        // The window is limited to 24 chunks.
        let (far, most) = run(each: 200_000, delay: 50_000_000)
        #expect(far > 0.07)
        #expect(most == ChunkWindow.sizeMax)
    }

    @Test func shortChunksDoNotShrinkWindow() {
        #expect(run(each: 210_000, delay: 500_000, tails: true).share > 0.8)
        #expect(run(each: 2_000_000, delay: 5_000_000, tails: true).share > 0.8)
    }

    /// Some acknowledgements are late because one of the peers is busy. The window must not shrink to one chunk, because the link would
    /// then sit idle.
    @Test func occasionalDelaysKeepWindowAboveOne() {
        var window = ChunkWindow()
        var now: Int64 = 0
        var single = 0
        for index in 0..<2_000 {
            while window.isOpen {
                window.sent(at: MonotonicTime(nanoseconds: now))
            }
            now += index % 3 == 0 ? 1_000_000 : 100_000
            window.acknowledged(1, at: MonotonicTime(nanoseconds: now))
            if window.size == 1 {
                single += 1
            }
        }
        #expect(single < 10)
    }

    @Test func windowDoesNotGrowWhileUnused() {
        var window = ChunkWindow()
        for second in 1...100 as ClosedRange<Int64> {
            window.sent(at: MonotonicTime(nanoseconds: second * 1_000_000_000))
            window.acknowledged(1, at: MonotonicTime(nanoseconds: second * 1_000_000_000 + 200_000))
        }
        #expect(window.size == 2)  // A single chunk fills the initial window of one, so it grows once.
    }

    @Test func acknowledgementResetsWaitingSince() {
        var window = ChunkWindow()
        window.sent(at: MonotonicTime(nanoseconds: 10))
        #expect(window.waitingSince == MonotonicTime(nanoseconds: 10))
        window.acknowledged(1, at: MonotonicTime(nanoseconds: 20))
        while window.isOpen {
            window.sent(at: MonotonicTime(nanoseconds: 30))
        }
        window.acknowledged(1, at: MonotonicTime(nanoseconds: 5_000))
        window.sent(at: MonotonicTime(nanoseconds: 5_001))
        #expect(window.waitingSince?.nanoseconds ?? 5_000 >= 5_000)
    }

    /// If the latency increases permanently, the window eventually uses the higher latency as its baseline.
    @Test func baselineAdaptsToHigherLatency() {
        var window = ChunkWindow()
        var now: Int64 = 0
        var sizes: [Int] = []
        for (count, time) in [(10, 100_000), (2_000, 1_000_000)] as [(Int, Int64)] {
            for _ in 0..<count {
                while window.isOpen {
                    window.sent(at: MonotonicTime(nanoseconds: now))
                }
                now += time
                window.acknowledged(.max, at: MonotonicTime(nanoseconds: now))
            }
            sizes.append(window.size)
        }
        #expect(sizes[1] > 5)
    }

    @Test func invalidAcknowledgementsDoNotGrowWindow() {
        var window = ChunkWindow()
        window.acknowledged(.max, at: MonotonicTime(nanoseconds: 1))
        window.acknowledged(-1, at: MonotonicTime(nanoseconds: 2))
        #expect(window.size == 1)
        window.sent(at: .distantFuture)
        #expect(!window.isOpen)
        #expect(window.waitingSince == .distantFuture)
        window.acknowledged(.max, at: MonotonicTime(nanoseconds: .min + 1))  // The clock has gone backwards.
        #expect(window.isOpen)
    }

    private func send(_ bytes: Int, on connection: PeerConnection) {
        let value = ByteBuffer(repeating: 1, count: bytes)
        let isSent = connection.post(large: value) { id, frames in
            var request = WireRequest(kind: .replicate, cache: UnsafeRawBufferPointer(start: nil, count: 0))
            request.id = id
            request.chunkedBytes = UInt64(bytes)
            frames.append(request)
        }
        #expect(isSent)
    }

    @Test func nextChunkWaitsForAcknowledgement() async throws {
        try await TransportFixture.run { bench in
            let (peer, connection) = try await bench.peer(PeerID(high: 0xF0, low: 1))
            let box = UncheckedBox(peer)
            @Sendable func read(until isWanted: @escaping @Sendable (OwnedMessage) -> Bool) async throws -> [OwnedMessage] {
                try await RawPeer.blocking {
                    var read: [OwnedMessage] = []
                    while !read.contains(where: isWanted), let more = box.value.read() {
                        read += more
                    }
                    return read
                }
            }
            @Sendable func isChunk(_ message: OwnedMessage) -> Bool {
                if case .chunk = message {
                    true
                } else {
                    false
                }
            }
            send(2 * WireLimits.chunkBytes, on: connection)
            #expect(try await read(until: isChunk).count(where: isChunk) == 1)
            // Small items are still sent while the window is full.
            connection.post(.ping(sequence: 77, placement: 0, updates: []))
            let between = try await read {
                if case .gossip(.ping(77, _, _)) = $0 {
                    true
                } else {
                    false
                }
            }
            #expect(!between.isEmpty)
            #expect(!between.contains(where: isChunk))
            #expect(try await RawPeer.blocking { box.value.write(SampleFrame.bytes(of: [.chunksAcknowledged(chunks: 1)])) })
            #expect(try await read(until: isChunk).count(where: isChunk) == 1)
            peer.closeBothWays()
        }
    }

    /// If the values were interleaved, none of them would be complete until the end.
    @Test func largeValuesAreSentSequentially() async throws {
        try await TransportFixture.run { bench in
            let (peer, connection) = try await bench.peer(PeerID(high: 0xF0, low: 1))
            for _ in 0..<3 {
                send(2 * WireLimits.chunkBytes, on: connection)
            }
            let ids = try await readChunks(6, of: peer) { id, _ in id }
            #expect(ids.count == 6)
            #expect(ids == ids.sorted())
            peer.closeBothWays()
        }
    }

    /// A write request must not have to wait until all queued read responses have been sent.
    @Test func requestAndResponseChunksAlternate() async throws {
        try await TransportFixture.run { bench in
            let (peer, connection) = try await bench.peer(PeerID(high: 0xF0, low: 1))
            for id in [1, 2] as [UInt64] {
                let value = ByteBuffer(repeating: 1, count: 3 * WireLimits.chunkBytes)
                connection.reserve(for: value.readableBytes, request: id, isRetainedByQueue: false) {
                    var response = WireResponse(id: id, status: .ok)
                    response.chunkedBytes = UInt64(value.readableBytes)
                    connection.respond(response, large: value)
                    connection.releaseReservation(bytes: value.readableBytes)
                }
            }
            send(2 * WireLimits.chunkBytes, on: connection)
            let kinds = try await readChunks(8, of: peer) { _, isResponse in isResponse }
            // The first response chunk may be sent before the request is queued.
            #expect(kinds.prefix(5).count { !$0 } == 2, "\(kinds)")
            peer.closeBothWays()
        }
    }

    /// A value that no caller is waiting for must not delay other values.
    @Test func timedOutValueIsNotSentFurther() async throws {
        try await TransportFixture.run { bench in
            let (peer, connection) = try await bench.peer(PeerID(high: 0xF0, low: 1))
            let value = ByteBuffer(repeating: 1, count: 8 * WireLimits.chunkBytes)
            let deadline = ClusterClock.monotonicNow + .milliseconds(150)
            let answer = await connection.call(deadline: deadline, large: value) { id, frames in
                var request = WireRequest(kind: .set, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                request.chunkedBytes = UInt64(value.readableBytes)
                frames.append(request)
            }
            #expect(answer.error == .timedOut)
            send(2 * WireLimits.chunkBytes, on: connection)
            // One chunk was sent before the timeout, and the next value follows it directly.
            let isPosted = try await readChunks(3, of: peer) { id, _ in id >> 63 == 1 }
            #expect(isPosted == [false, true, true])
            peer.closeBothWays()
        }
    }

    /// Reads and acknowledges `count` chunks, and returns the result of `summarize` for each.
    private func readChunks<Summary: Sendable>(
        _ count: Int,
        of peer: RawPeer,
        _ summarize: @escaping @Sendable (_ id: UInt64, _ isResponse: Bool) -> Summary
    ) async throws -> [Summary] {
        let box = UncheckedBox(peer)
        return try await RawPeer.blocking {
            var summaries: [Summary] = []
            while summaries.count < count, let more = box.value.read() {
                for case .chunk(let id, let isResponse, _) in more {
                    summaries.append(summarize(id, isResponse))
                    guard box.value.write(SampleFrame.bytes(of: [.chunksAcknowledged(chunks: 1)])) else { return summaries }
                }
            }
            return summaries
        }
    }

    @Test func connectionClosesIfChunksAreNotAcknowledged() async throws {
        try await TransportFixture.run(limits: { $0.writeTimeout = .milliseconds(300) }) { bench in
            let (peer, connection) = try await bench.peer(PeerID(high: 0xF0, low: 1))
            send(2 * WireLimits.chunkBytes, on: connection)
            let box = UncheckedBox(peer)
            let messages = try await RawPeer.blocking { box.value.readAll() }
            #expect(
                messages.count {
                    if case .chunk = $0 {
                        true
                    } else {
                        false
                    }
                } == 1
            )
        }
    }
}
