import PeerCacheCore
import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Tests how peers keep the cluster time and resolve disagreements about it.
@Suite(.parallel) struct ClusterTimeTests {
    private static let wall = WallTime(milliseconds: 1_700_000_000_000)

    /// Returns the monotonic time that is a number of seconds after the start of a test.
    private static func second(_ count: Int) -> MonotonicTime {
        MonotonicTime.zero + .seconds(Int64(count))
    }

    /// A simulated peer.
    private struct Peer {
        let id: PeerID
        var time: ClusterTime
        /// The number of peers that this peer believes to share its cluster time, including itself. The count is too high right after the
        /// peer resumes from a pause.
        var members: Int
        var wall = ClusterTimeTests.wall
        var restarts = 0

        /// - Parameter ahead: How many milliseconds the peer's wall clock is ahead of the correct time at startup.
        init(_ number: UInt64, ahead: Int64 = 0, members: Int = 1, hasJustStarted: Bool = false) {
            id = PeerID(high: number, low: number)
            time = ClusterTime(
                now: .zero,
                wall: ClusterTimeTests.wall + .milliseconds(ahead),
                age: hasJustStarted ? .zero : .seconds(3_600)
            )
            self.members = members
        }

        /// Returns how many milliseconds the peer's time is ahead of the correct time.
        func milliseconds(at now: MonotonicTime) -> Int64 {
            let correct = ClusterTimeTests.wall + (now - MonotonicTime.zero)
            return (time.reading(at: now).time - correct).milliseconds
        }

        /// Processes another peer's hello, and moves this peer's time backwards if that is required.
        mutating func handshake(_ other: Peer, at now: MonotonicTime) -> ClusterTime.HandshakeResult {
            let wall = wall + (now - MonotonicTime.zero)
            let result = time.handleHello(
                from: other.id,
                reading: other.time.reading(at: now),
                weight: other.time.weight(members: other.members, at: now),
                members: members,
                at: now,
                wall: { wall }
            )
            if result == .mustRestart {
                restarts += 1
                expect(time.restart(at: now), true)
            }
            return result
        }
    }

    /// Exchanges two hellos that were sent at the same moment.
    private static func handshake(_ one: inout Peer, _ other: inout Peer, at now: MonotonicTime) -> [ClusterTime.HandshakeResult] {
        let before = one
        return [one.handshake(other, at: now), other.handshake(before, at: now)]
    }

    @Test func timeAdvancesWithMonotonicClock() {
        var time = ClusterTime(now: .zero, wall: Self.wall)
        #expect(time.reading(at: .zero).time == Self.wall)
        #expect(time.reading(at: Self.second(90)).time == Self.wall + .seconds(90))
        time.addSuspendedTime(.seconds(5))
        #expect(time.reading(at: Self.second(90)).time == Self.wall + .seconds(95))
        expect(time.restart(at: .zero), false)
    }

    @Test func newcomerAdoptsTimeOfRunningPeer() {
        for ahead in [-86_400_000, -11_000, 11_000, 86_400_000] as [Int64] {
            for members in [1, 5] {
                var running = Peer(1, members: members)
                var newcomer = Peer(2, ahead: ahead, hasJustStarted: true)
                let results = Self.handshake(&running, &newcomer, at: Self.second(1))
                #expect(results == (ahead > 0 ? [.rejected, .mustRestart] : [.accepted, .accepted]))
                #expect([running, newcomer].map { $0.milliseconds(at: Self.second(1)) } == [0, 0], "\(ahead) ms ahead")
            }
        }
    }

    @Test func newcomerThatIsBehindAdoptsTimeOfOtherNewcomer() {
        var one = Peer(1, hasJustStarted: true)
        var other = Peer(2, ahead: 60_000, hasJustStarted: true)
        #expect(Self.handshake(&one, &other, at: .zero) == [.accepted, .accepted])
        #expect([one, other].map { $0.milliseconds(at: .zero) } == [60_000, 60_000])
    }

    /// The other peers no longer count the paused peer as a member. When the paused peer resumes, it still counts all peers, so it claims
    /// one more member than the others do. The paused peer must adopt the other peers' time anyway.
    @Test func pausedPeerAdoptsClusterTimeWithoutMovingOtherPeers() {
        for left in 1...4 {
            var others = (1...UInt64(left)).map { Peer($0, members: left) }
            var paused = Peer(9, ahead: -600_000, members: left + 1)
            for round in 0...12 {
                if round == 5 {
                    paused.members = 1
                }
                if round == 8 {
                    paused.wall = Self.wall
                } else if round == 0 {
                    paused.wall = paused.wall - .seconds(600)
                }
                for index in others.indices {
                    _ = Self.handshake(&others[index], &paused, at: Self.second(round * 5))
                }
            }
            for other in others {
                #expect(other.restarts == 0, "\(left) others")
                #expect(other.milliseconds(at: Self.second(60)) == 0, "\(left) others")
            }
            #expect(paused.restarts == 0, "\(left) others")
            #expect(paused.milliseconds(at: Self.second(60)) == 0, "\(left) others")
        }
    }

    /// A single peer with a random time connects to a cluster, and all wall clocks keep jumping. The cluster is the majority, so it must
    /// keep its time and its entries.
    @Test func singlePeerNeverChangesTimeOfMajority() {
        for seed in Seeds.chosen(1...500) {
            var random = SeededRandom(seed: seed)
            func shift() -> Int64 {
                Int64.random(in: -1...1, using: &random) * Int64.random(in: 0...100_000_000, using: &random)
            }
            let count = Int.random(in: 2...5, using: &random)
            var cluster = (1...UInt64(count)).map { Peer($0, members: count) }
            var wrong = Peer(9, ahead: shift(), hasJustStarted: Bool.random(using: &random))
            for round in 0...20 {
                let step = shift()
                for index in cluster.indices {
                    cluster[index].wall = Self.wall + .milliseconds(step)
                }
                wrong.wall = Self.wall + .milliseconds(shift())
                for index in cluster.indices {
                    _ = Self.handshake(&cluster[index], &wrong, at: Self.second(round * 5))
                }
            }
            let now = Self.second(100)
            for peer in cluster {
                #expect(peer.restarts == 0, "replay: PEERCACHE_SEED=\(seed)")
                #expect(abs(peer.milliseconds(at: now)) <= 10_000, "replay: PEERCACHE_SEED=\(seed)")
            }
            #expect(abs(wrong.milliseconds(at: now)) <= 10_000, "replay: PEERCACHE_SEED=\(seed)")
            #expect(wrong.restarts <= 1, "replay: PEERCACHE_SEED=\(seed)")
        }
    }

    @Test func inATiePeerYieldsIfItsWallClockAgreesWithOtherPeer() {
        for ahead in [-60_000, 60_000] as [Int64] {
            var right = Peer(1)
            var wrong = Peer(2, ahead: ahead)
            wrong.wall = Self.wall + .milliseconds(ahead)
            for round in 0...10 {
                #expect(Self.handshake(&right, &wrong, at: Self.second(round * 5)) == [.rejected, .rejected])
            }
            wrong.wall = Self.wall
            _ = Self.handshake(&right, &wrong, at: Self.second(55))
            #expect([right, wrong].map { $0.milliseconds(at: Self.second(55)) } == [0, 0])
            #expect([right, wrong].map(\.restarts) == [0, ahead > 0 ? 1 : 0])
        }
    }

    @Test func peerThatIsSlightlyBehindCatchesUpGradually() {
        var time = ClusterTime(now: .zero, wall: Self.wall)
        for second in 1...100 {
            let remote = ClockReading(at: Self.wall + .seconds(8 + Int64(second)))
            expect(time.merge(remote, at: Self.second(second)), true)
        }
        #expect(time.offset.time(at: .zero) == Self.wall + .milliseconds(100))
        #expect(time.reading(at: Self.second(100)).time == Self.wall + .seconds(108), "new stamps exceed the received clock")
        expect(time.merge(ClockReading(at: Self.wall + .seconds(200)), at: Self.second(100)), false)
    }

    @Test func extremeReadingsAndWeightsAreHarmless() {
        var time = ClusterTime(now: .zero, wall: Self.wall, age: .milliseconds(3_600_000))
        let id = PeerID(high: 1, low: 1)
        expect(time.handleHello(from: id, reading: .zero, weight: 0, members: 1, at: .zero, wall: { .distantPast }), .accepted)
        expect(time.merge(.max, at: .zero), false)
        expect(time.handleHello(from: id, reading: .max, weight: .max, members: 1, at: .zero, wall: { .distantFuture }), .rejected)
        #expect(time.reading(at: .zero).time == Self.wall)
        var newcomer = ClusterTime(now: .zero, wall: Self.wall)
        _ = newcomer.handleHello(from: id, reading: .max, weight: .max, members: 1, at: .zero, wall: { .distantFuture })
        let reading = newcomer.reading(at: Self.second(1))
        #expect(reading > .zero)
    }
}

/// Checks the result of a mutating call, which cannot appear inside `#expect`.
private func expect<Value: Equatable>(_ value: Value, _ expected: Value, sourceLocation: SourceLocation = #_sourceLocation) {
    #expect(value == expected, sourceLocation: sourceLocation)
}
