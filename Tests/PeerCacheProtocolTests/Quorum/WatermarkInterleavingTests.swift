import Testing
import PeerCacheTestTraits

/// Tests schedules whose outcome depends on the voters' eviction watermarks. The voters are A, B and C.
@Suite(.parallel) struct WatermarkInterleavingTests {
    let a = 0
    let b = 1
    let c = 2

    /// Returns three voters that all store the value 1.
    private func stage(_ mutant: QuorumMutant? = nil) throws -> ScriptedQuorum {
        var stage = try ScriptedQuorum(peers: 3, mutant: mutant)
        stage.table([a, b, c])
        stage.settle([a, b, c])
        stage.set(1, at: a, asking: [a, b], reaching: [a, b, c])
        stage.advance(10)
        return stage
    }

    /// In the mutant, an eviction does not raise the eviction watermark.
    @Test func voterThatDroppedNewerEntryCannotConfirmOlderValue() throws {
        try expectViolation(of: .dropWithoutFloor) { mutant in
            var stage = try stage(mutant)
            stage.set(2, at: a, asking: [a, b])
            stage.lose()
            stage.evict(a)
            _ = stage.get(at: c, from: [a, c])
            return stage.violation
        }
    }

    @Test(arguments: [false, true]) func expiryRaisesWatermark(isSwept: Bool) throws {
        var stage = try stage()
        stage.set(2, at: a, asking: [a, b], ttl: 1_024)
        stage.lose()
        stage.advance(2_000, isSwept ? [a, b, c] : [])
        #expect(stage.get(at: c, from: [a, c]) == .miss)
        #expect(stage.storedValue(c) == 1)
        #expect(stage.storedValue(a) == nil)
        #expect(stage.violation == nil)
    }

    /// The key is removed while C is considered dead. C then returns. In one test case, A and B still have their tombstones. In the other
    /// case, they have evicted the tombstones.
    @Test(arguments: [false, true]) func returningVoterDoesNotResurrectRemovedKey(isCollected: Bool) throws {
        var stage = try stage()
        stage.table([a, b])
        stage.settle([a, b])
        stage.set(nil, at: a, asking: [a, b])
        if isCollected {
            stage.evict(a)
            stage.evict(b)
        }
        stage.table([a, b, c])
        stage.settle([a, b, c])
        #expect(stage.votes(a))
        #expect(stage.votes(b))
        #expect(stage.votes(c))
        #expect(stage.get(at: c, from: [a, c]) == .miss)
        #expect(stage.get(at: c, from: [b, c]) == .miss)
        #expect(stage.violation == nil)
    }

    /// C misses the removal but stays in the voter list. A and B then evict their tombstones.
    @Test func voterThatMissedRemovalIsOutvoted() throws {
        var stage = try stage()
        stage.set(nil, at: a, asking: [a, b])
        stage.lose()
        stage.evict(a)
        stage.evict(b)
        #expect(stage.get(at: c, from: [a, c]) == .miss)
        #expect(stage.get(at: c, from: [b, c]) == .miss)
    }

    @Test func watermarkRejectsLateWrite() throws {
        var stage = try ScriptedQuorum(peers: 3)
        stage.table([a, b, c])
        stage.settle([a, b, c])
        stage.set(1, at: a, asking: [a, b])
        let removal = stage.beginSet(nil, at: a)
        stage.run { $0.operation == removal }
        stage.evict(c)
        stage.run()
        #expect(stage.storedValue(c) == nil)
        #expect(stage.get(at: c, from: [a, c]) == .miss)
        #expect(stage.violation == nil)
    }

    /// C stores a tombstone and then evicts it. A write that is older than the tombstone arrives afterwards.
    @Test func evictedTombstoneStillRejectsOlderWrite() throws {
        var stage = try stage()
        let write = stage.set(2, at: a, asking: [a, b], reaching: [])
        stage.set(nil, at: b, asking: [b, c], reaching: [b, c])
        stage.evict(c)
        stage.run { $0.operation == write && $0.kind == .apply }
        #expect(stage.storedValue(c) == nil)
        #expect(stage.get(at: a, from: [b, c]) == .miss)
        #expect(stage.violation == nil)
    }

    /// A key has been removed. The new voter X first fetches the data of peer B, which still has the value. X then fetches the data of peer
    /// A, which has evicted the tombstone.
    @Test func mergeDiscardsEntryIfAnotherSourceDroppedNewerOne() throws {
        try expectViolation(of: .blindFloorMerge) { mutant in
            for (a, b, c) in permutations(a, b, c) {
                var stage = try stage(mutant)
                stage.set(nil, at: a, asking: [a, c])
                stage.lose()
                stage.evict(a)
                stage.crash(c)
                let x = try stage.addPeer()
                stage.table([a, b, x])
                stage.settle([a, b, x])
                _ = stage.get(at: b, from: [b, x])
                if let violation = stage.violation {
                    return violation
                }
            }
            return nil
        }
    }

    /// A voter that has no room for a tombstone still acknowledges the removal, so it must drop its old value.
    @Test func voterWithoutRoomForTombstoneDropsOldValue() throws {
        try expectViolation(of: .keepOldOnRefusedStore) { mutant in
            var stage = try stage(mutant)
            stage.rejectNextWrite(at: a)
            #expect(stage.write(nil, at: b, asking: [a, b], reaching: [a, c]) == .done)
            stage.lose()
            _ = stage.get(at: b, from: [a, b])
            return stage.violation
        }
    }

    /// A `set` must not complete unless its value is stored. Breaking this rule does not make any read return a wrong value, so the history
    /// checker would not notice. The test therefore checks the result of the `set` directly.
    @Test func setThatVotersCannotStoreDoesNotComplete() throws {
        try expectViolation(of: .countsForgottenAcks) { mutant in
            var stage = try stage(mutant)
            stage.rejectNextWrite(at: b)
            stage.rejectNextWrite(at: c)
            return stage.write(2, at: a, asking: [a, b], reaching: [b, c]) == .done ? "the write completed, but no voter stores it" : nil
        }
    }
}
