import Testing
import PeerCacheTestTraits

/// Tests schedules that involve loads. The voters are A, B and C, and they start empty.
@Suite(.parallel) struct LeaseInterleavingTests {
    let a = 0
    let b = 1
    let c = 2

    private func stage(_ mutant: QuorumMutant? = nil) throws -> ScriptedQuorum {
        var stage = try ScriptedQuorum(peers: 3, mutant: mutant)
        stage.table([a, b, c])
        stage.settle([a, b, c])
        stage.advance(10)
        return stage
    }

    /// The key is removed after the loader has read its row.
    @Test func loadThatBeganBeforeRemovalDoesNotUndoIt() throws {
        try expectViolation(of: .leaseAtEnd) { mutant in
            var stage = try stage(mutant)
            let load = stage.beginLoad(at: a)
            stage.drive(load, asking: [a, b], reaching: [])
            #expect(stage.isLoading(load))
            #expect(stage.write(nil, at: b, asking: [b, c], reaching: [b, c]) == .done)
            stage.advance(5)
            stage.finishLoad(load, 1)
            stage.drive(load, asking: [], reaching: [a, b, c])
            return stage.get(at: c, from: [b, c]) == .miss ? nil : "read a stale row"
        }
    }

    /// The removing peer's clock is behind the loading peer's clock.
    @Test func removalBeatsLeaseFromFasterClock() throws {
        var stage = try stage()
        stage.setOffset(5_000, of: a)
        let load = stage.beginLoad(at: a)
        stage.drive(load, asking: [a, b], reaching: [])
        #expect(stage.isLoading(load))
        stage.set(nil, at: c, asking: [b, c], reaching: [b, c])
        stage.finishLoad(load, 1)
        stage.drive(load, asking: [], reaching: [a, b, c])
        #expect(stage.get(at: c, from: [b, c]) == .miss)
        #expect(stage.get(at: c, from: [a, b]) == .miss)
    }

    /// Two loads run at the same time. The first load stalls, so its result arrives after the result of the second load.
    @Test func fillWithOlderLeaseIsSuperseded() throws {
        var stage = try stage()
        let first = stage.beginLoad(at: a)
        stage.drive(first, asking: [a, b], reaching: [])
        let second = stage.beginLoad(at: b)
        stage.drive(second, asking: [b, c], reaching: [])
        #expect(stage.isLoading(first))
        #expect(stage.isLoading(second))
        stage.finishLoad(second, 2)
        stage.drive(second, asking: [], reaching: [a, b, c])
        stage.finishLoad(first, 1)
        stage.drive(first, asking: [], reaching: [a, b, c])
        #expect(stage.get(at: c, from: [a, b]) == .hit(2))
        #expect(stage.get(at: c, from: [b, c]) == .hit(2))
    }

    @Test func fillWithLeaseFromEarlierPlacementIsNotStored() throws {
        var stage = try stage()
        let load = stage.beginLoad(at: a)
        stage.drive(load, asking: [a, b], reaching: [])
        stage.table([a, b, c])
        stage.settle([a, b, c])
        stage.finishLoad(load, 1)
        stage.run()
        #expect(stage.get(at: c, from: [a, b]) == .miss)
    }
}
