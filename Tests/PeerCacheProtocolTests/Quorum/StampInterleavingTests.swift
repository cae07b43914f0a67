import PeerCacheCore
import Testing
import PeerCacheTestTraits

/// Tests schedules whose outcome depends on the order of stamps. The voters are A, B and C.
@Suite(.parallel) struct StampInterleavingTests {
    let a = 0
    let b = 1
    let c = 2

    /// Returns three voters that all store the value 1.
    private func stage(_ mutant: QuorumMutant?, offsets: [UInt64] = [0, 0, 0]) throws -> ScriptedQuorum {
        var stage = try ScriptedQuorum(offsets: offsets, mutant: mutant)
        stage.table([a, b, c])
        stage.settle([a, b, c])
        stage.set(1, at: a, asking: [a, b], reaching: [a, b, c])
        stage.advance(10)
        return stage
    }

    /// The first writer's clock is ahead of the second writer's clock.
    @Test func writerWithSlowClockCreatesStampAboveEarlierWrite() throws {
        try expectViolation(of: .onePhaseStamp) { mutant in
            var stage = try stage(mutant)
            stage.setOffset(400, of: a)
            stage.set(2, at: a, asking: [a, b], reaching: [a, b])
            stage.lose()
            #expect(stage.write(3, at: c, asking: [b, c], reaching: [b, c]) == .done)
            stage.lose()
            _ = stage.get(at: b, from: [a, b])
            return stage.violation
        }
    }

    /// In the mutant, a retried write gets a new stamp.
    @Test func retriedWriteKeepsItsStamp() throws {
        try expectViolation(of: .restampOnRefusal) { mutant in
            var stage = try stage(mutant)
            let write = stage.set(2, at: a, asking: [a, b], reaching: [b])
            #expect(stage.get(at: c, from: [b, c]) == .hit(2))
            stage.set(3, at: c, asking: [b, c])
            #expect(stage.get(at: c, from: [b, c]) == .hit(3))
            stage.lose()
            stage.retry(write)
            stage.run()
            _ = stage.get(at: c, from: [b, c])
            return stage.violation
        }
    }

    /// In both mutants, a read returns before its value has been written back to the voters.
    @Test(arguments: [QuorumMutant.noWriteBack, .lateWriteBack])
    func laterReadNeverReturnsOlderValue(_ mutant: QuorumMutant) throws {
        try expectViolation(of: mutant) { mutant in
            var stage = try stage(mutant)
            stage.set(2, at: a, asking: [a, b], reaching: [a])
            let read = stage.beginGet(at: c)
            stage.drive(read, asking: [a, b], reaching: [])
            _ = stage.get(at: c, from: [b, c])
            stage.run { $0.operation == read }
            #expect(stage.outcome(read) == .hit(2))
            return stage.violation
        }
    }

    /// One peer's wall clock is ahead. The other peers adopt that peer's clock reading, so the entry expires for them too.
    @Test func entryExpiresOnAllPeersOnceOneSeesItExpired() throws {
        var stage = try stage(nil, offsets: [2_000, 0, 0])
        stage.set(2, at: a, asking: [a, b], reaching: [a, b, c], ttl: 1_024)
        #expect(stage.get(at: b, from: [b, c]) == .hit(2))
        stage.advance(1_200)
        #expect(stage.get(at: a, from: [b, c]) == .miss)
        #expect(stage.get(at: c, from: [b, c]) == .miss)
        #expect(stage.violation == nil)
    }

    /// Peer A has a clock that is ahead. Peer A crashes, and a new peer replaces it. The new peer's stamps must be higher than A's stamps,
    /// and must have a different origin tag.
    @Test func successorWithSlowerClockCreatesStampAboveItsPredecessor() throws {
        var stage = try stage(nil, offsets: [5_000, 0, 0])
        let before = stage.latestKnownStamp(b)
        stage.crash(a)
        let next = try stage.addPeer()
        stage.table([b, c, next])
        stage.settle([b, c, next])
        #expect(stage.write(2, at: next, asking: [next, b], reaching: [next, c]) == .done)
        #expect(stage.latestKnownStamp(c) > before)
        #expect(stage.latestKnownStamp(c).origin != before.origin)
        #expect(stage.get(at: b, from: [b, c]) == .hit(2))
    }

    @Test func indeterminateWriteMayBecomeVisibleLater() throws {
        var stage = try stage(nil)
        stage.timeOut(stage.set(2, at: a, asking: [a, b], reaching: [a]))
        #expect(stage.get(at: c, from: [b, c]) == .hit(1))
        #expect(stage.get(at: c, from: [a, b]) == .hit(2))
        #expect(stage.get(at: c, from: [b, c]) == .hit(2))
        #expect(stage.violation == nil)
    }

    /// Peer C stores a removal and dies while its acknowledgement is in flight. C's successor fetches the data of A and B, but neither A
    /// nor B has the removal.
    @Test func acknowledgementFromDeadProcessDoesNotCount() throws {
        try expectViolation(of: .acksSurviveRestart) { mutant in
            for (a, b, c) in permutations(a, b, c) {
                var stage = try stage(mutant)
                let removal = stage.beginSet(nil, at: a)
                stage.run { $0.kind == .query || $0.kind == .queryResponse || $0.kind == .apply && $0.to == c }
                stage.lose { $0.kind != .applied }
                stage.crash(c)
                let next = try stage.addPeer()
                stage.table([a, b, next])
                stage.settle([a, b, next])
                stage.retry(removal)
                stage.drive(removal, asking: [a], reaching: [a])
                _ = stage.get(at: b, from: [b, next])
                if let violation = stage.violation {
                    return violation
                }
            }
            return nil
        }
    }
}

/// Returns every permutation of three roles, because some schedules depend on which peer is contacted first.
func permutations(_ a: Int, _ b: Int, _ c: Int) -> [(Int, Int, Int)] {
    [(a, b, c), (a, c, b), (b, a, c), (b, c, a), (c, a, b), (c, b, a)]
}
