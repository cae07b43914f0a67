import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

/// Tests schedules in which the voters change.
@Suite(.parallel) struct SuccessionInterleavingTests {
    let a = 0
    let b = 1
    let c = 2
    let d = 3
    let e = 4

    /// Returns a cluster in which `voters` (by default A, B and C) are voting and store the value 1. The other peers are not members yet.
    private func stage(_ peers: Int, _ mutant: QuorumMutant? = nil, voters: [Int] = [0, 1, 2]) throws -> ScriptedQuorum {
        var stage = try ScriptedQuorum(offsets: Array(repeating: 0, count: peers), minimumPeers: 3, mutant: mutant)
        stage.table(voters)
        stage.settle(voters)
        stage.set(1, at: voters[0], asking: Array(voters.prefix(2)), reaching: voters)
        stage.advance(10)
        return stage
    }

    /// Runs a schedule in which peer C misses a write and peer A then dies. A read then queries C and the peer that replaced A.
    private func violation(afterDeathOf a: Int, _ b: Int, _ c: Int, _ mutant: QuorumMutant?) throws -> String? {
        var stage = try stage(3, mutant)
        stage.set(2, at: a, asking: [a, b])
        stage.lose()
        stage.crash(a)
        let next = try stage.addPeer()
        stage.table([b, c, next])
        stage.settle([b, c, next])
        #expect(stage.votes(next))
        _ = stage.get(at: b, from: [c, next])
        return stage.violation
    }

    @Test func requestWithDifferentPlacementIsRejected() throws {
        var stage = try stage(4)
        stage.table([a, b, d])
        stage.settle([a, b, d])
        #expect(stage.write(2, at: c, asking: [a, b, c]) == .pending)
        #expect(stage.get(at: c, from: [a, b]) == .miss)
        stage.lose()
        #expect(stage.get(at: a, from: [a, b]) == .hit(1))
        #expect(stage.violation == nil)
    }

    /// In the mutant, a new voter starts voting without contacting the former voters.
    @Test func emptyPeerDoesNotVoteImmediately() throws {
        try expectViolation(of: .votesAtOnce) { mutant in try violation(afterDeathOf: a, b, c, mutant) }
    }

    @Test func emptyPeerMergesFromMoreThanOneVoter() throws {
        try expectViolation(of: .syncFromOne) { mutant in
            // The outcome depends on which peer is contacted first.
            try permutations(a, b, c).compactMap { a, b, c in try violation(afterDeathOf: a, b, c, mutant) }.first
        }
    }

    /// Each side of a partition agrees on its own placement.
    @Test func partitionWithTooFewFormerVotersDoesNotVote() throws {
        try expectViolation(of: .placementCheckOnly) { mutant in
            var stage = try stage(5, mutant)
            stage.table([a, d, e])
            stage.settle([a, d, e])
            #expect(stage.write(2, at: b, asking: [b, c]) == .done)
            _ = stage.get(at: a, from: [a, d])
            return stage.violation
        }
    }

    /// Three of five voters move to a new voter list. These three are a majority, but only the other two voters have the last completed
    /// write.
    @Test func majorityOfFormerVotersIsNotEnoughIfMinorityCanWrite() throws {
        try expectViolation(of: .sealQuorumIsMajority) { mutant in
            let sizes = try #require(QuorumSizes(copies: 5, readFrom: 4, ackedBy: 2))
            var stage = try ScriptedQuorum(offsets: Array(repeating: 0, count: 7), quorumSizes: sizes, minimumPeers: 5, mutant: mutant)
            stage.table([0, 1, 2, 3, 4])
            stage.settle([0, 1, 2, 3, 4])
            #expect(stage.write(1, at: 0, asking: [0, 1, 2, 3, 4]) == .done)
            #expect(stage.write(2, at: 3, asking: [0, 1, 2, 3, 4], reaching: [3, 4]) == .done)
            stage.lose()
            let next = [0, 1, 2, 5, 6]
            stage.table(next)
            stage.settle(next)
            _ = stage.get(at: 0, from: next)
            return stage.violation
        }
    }

    /// Peers D and E send seals to peer C, and then vote in a new placement. Peer B never sees that placement, so B can learn about its
    /// voter list only from C.
    @Test func sealedVoterReportsListOfPeerThatSealedIt() throws {
        try expectViolation(of: .openListsKept) { mutant in
            let order = try ScriptedQuorum.order(of: 6)
            let a = order[0]
            let b = order[1]
            let c = order[5]
            let d = order[2]
            let e = order[3]
            let f = order[4]
            var stage = try stage(6, mutant, voters: [a, b, c])
            stage.table([a, c, d, e])
            stage.settle([a, c, d, e], droppingSealsFrom: [c])
            #expect(stage.votes(d))
            #expect(stage.votes(e))
            #expect(!stage.votes(c))
            #expect(stage.write(2, at: d, asking: [d, e]) == .done)
            stage.lose()
            stage.table([a, b, c, f], knownTo: [b, c, f])
            stage.settle([b, c, f])
            _ = stage.get(at: b, from: [b, f])
            return stage.violation
        }
    }

    /// D joins and leaves, and C misses both changes.
    @Test func returningToSameMembersGivesDifferentPlacement() throws {
        try expectViolation(of: .idWithoutHistory) { mutant in
            let order = try ScriptedQuorum.order(of: 4)
            let a = order[0]
            let b = order[1]
            let c = order[3]
            let d = order[2]
            var stage = try stage(4, mutant, voters: [a, b, c])
            stage.table([a, b, c, d], knownTo: [a, b, d])
            stage.settle([a, b, d])
            #expect(stage.write(2, at: b, asking: [b, d]) == .done)
            stage.lose()
            stage.table([a, b, c], knownTo: [a, b])
            stage.settle([a, b])
            _ = stage.get(at: a, from: [a, c])
            return stage.violation
        }
    }

    /// D is listed as a voter, but never receives the earlier writes.
    @Test func peerWithoutDataDoesNotVouchForItsList() throws {
        try expectViolation(of: .nonVotersSpeak) { mutant in
            var stage = try stage(5, mutant)
            stage.set(2, at: a, asking: [a, c])
            stage.lose()
            stage.table([a, b, d])
            stage.settle([a, b])
            #expect(stage.votes(a))
            #expect(stage.votes(b))
            #expect(!stage.votes(d))
            stage.table([b, d, e])
            stage.settle([b, d, e])
            _ = stage.get(at: b, from: [b, d])
            return stage.violation
        }
    }

    /// Peer D misses a placement, and also misses a write that is made in that placement. D then joins a new voter list, but never votes in
    /// it. D must not claim to have the writes of the earlier lists.
    @Test func nonVoterDoesNotVouchForEarlierLists() throws {
        let order = try ScriptedQuorum.order(of: 6)
        let a = order[0]
        let b = order[1]
        let c = order[2]
        let d = order[3]
        let e = order[4]
        let f = order[5]
        var stage = try ScriptedQuorum(offsets: Array(repeating: 0, count: 6), minimumPeers: 3)
        stage.table([c, d, f])
        stage.settle([c, d, f])
        stage.set(1, at: c, asking: [c, d], reaching: [c, d, f])
        stage.table([a, b, c, d, f], knownTo: [a, b, c, f])
        stage.settle([a, b, c, f])
        #expect(stage.write(2, at: a, asking: [a, b]) == .done)
        stage.lose()
        stage.crash(f)
        stage.table([b, c, d])
        stage.settle([b, c])
        #expect(stage.votes(b))
        #expect(stage.votes(c))
        #expect(!stage.votes(d))
        stage.table([c, d, e])
        stage.settle([c, d, e])
        _ = stage.get(at: c, from: [c, d])
        #expect(stage.violation == nil)
    }

    /// Peer B crashes before the joining peer D has received any data. Peers A and C together still have every write.
    @Test func slotStaysAvailableAfterOneCrashDuringJoin() throws {
        let order = try ScriptedQuorum.order(of: 4)
        let a = order[3]
        let b = order[1]
        let c = order[2]
        let d = order[0]
        var stage = try ScriptedQuorum(offsets: Array(repeating: 0, count: 4), minimumPeers: 3)
        stage.table([a, b, c])
        stage.settle([a, b, c])
        #expect(stage.write(1, at: a, asking: [a, b]) == .done)
        stage.lose()
        stage.table([a, b, c, d])
        stage.settle([b, c])
        #expect(stage.votes(b))
        #expect(stage.votes(c))
        #expect(!stage.votes(d))
        stage.crash(b)
        stage.table([a, c, d])
        stage.settle([a, c, d])
        #expect(stage.votes(a))
        #expect(stage.votes(c))
        #expect(stage.votes(d))
        #expect(stage.get(at: d, from: [c, d]) == .hit(1))
        #expect(stage.violation == nil)
    }

    /// The voter list shrinks from five peers to A, B and C. C then crashes, so the next list can seal only A and B. These two are not a
    /// quorum of the original five. They must therefore fetch all writes of the five-peer list before they vote in the three-peer list.
    @Test func smallerListInheritsAllWritesOfLargerList() throws {
        let sizes = try #require(QuorumSizes(copies: 5, readFrom: 3, ackedBy: 3))
        let a = 0
        let b = 1
        let c = 2
        let d = 3
        let e = 4
        let f = 5
        var stage = try ScriptedQuorum(offsets: Array(repeating: 0, count: 6), quorumSizes: sizes, minimumPeers: 3)
        stage.table([a, b, c, d, e])
        stage.settle([a, b, c, d, e])
        #expect(stage.write(1, at: a, asking: [a, b, c], reaching: [a, b, c, d, e]) == .done)
        #expect(stage.write(2, at: c, asking: [c, d, e]) == .done)
        stage.lose()
        stage.crash(d)
        stage.crash(e)
        stage.table([a, b, c])
        stage.settle([a, b, c])
        stage.crash(c)
        stage.table([a, b, f])
        stage.settle([a, b, f])
        #expect(stage.votes(a))
        #expect(stage.votes(b))
        #expect(stage.votes(f))
        #expect(stage.get(at: a, from: [a, b, f]) == .hit(2))
        #expect(stage.violation == nil)
    }

    /// Peer P moves from a list of five voters to a list of three voters. The other two peers of the smaller list never vote. P has every
    /// earlier write, but it must still report that it voted in the list of five.
    @Test func peerWithAllDataStillReportsListsInWhichItVoted() throws {
        let sizes = try #require(QuorumSizes(copies: 5, readFrom: 3, ackedBy: 3))
        let order = try ScriptedQuorum.order(of: 10)
        let p = order[0]
        let q = order[1]
        let r = order[2]
        let s = order[3]
        let t = order[4]
        let a = order[5]
        let b = order[6]
        let c = order[7]
        let d = order[8]
        let e = order[9]
        var stage = try ScriptedQuorum(offsets: Array(repeating: 0, count: 10), quorumSizes: sizes, minimumPeers: 3)
        stage.table([a, b, c, d, e])
        stage.settle([a, b, c, d, e])
        #expect(stage.write(1, at: a, asking: [a, b, c], reaching: [a, b, c, d, e]) == .done)
        stage.table([p, q, r, s, t, a, b, c, d, e], knownTo: [p, s, t, a, b, c, d, e])
        stage.settle([p, s, t, a, b, c, d, e])
        #expect(stage.votes(p))
        #expect(stage.votes(s))
        #expect(stage.votes(t))
        #expect(stage.write(2, at: p, asking: [p, s, t]) == .done)
        stage.lose()
        stage.table([p, q, r])
        stage.settle([p, q, r], droppingSealsFrom: [q, r])
        stage.crash(s)
        stage.crash(t)
        stage.table([p, q, r, a, b, c])
        stage.settle([p, q, r, a, b, c])
        _ = stage.get(at: q, from: [q, r, a])
        #expect(stage.violation == nil)
    }

    /// Peer C is partitioned while D, E and F take over the slot. Peers A and B then discard the slot, so only C still reports the original
    /// voter list.
    @Test func slotStaysAvailableWhenVoterReturnsAfterHandoff() throws {
        let order = try ScriptedQuorum.order(of: 6)
        let a = order[4]
        let b = order[5]
        let c = order[3]
        let d = order[0]
        let e = order[1]
        let f = order[2]
        var stage = try stage(6, voters: [a, b, c])
        stage.table([a, b, d, e, f])
        for _ in 0..<2 {
            stage.settle([a, b, d, e, f])
        }
        #expect(stage.write(2, at: d, asking: [d, e]) == .done)
        stage.lose()
        #expect(stage.storedValue(a) == nil)
        #expect(stage.storedValue(b) == nil)
        #expect(stage.storedValue(c) == 1)
        stage.crash(f)
        stage.table([a, b, c, d, e])
        stage.settle([a, b, c, d, e])
        #expect(stage.votes(c))
        #expect(stage.votes(d))
        #expect(stage.votes(e))
        #expect(stage.get(at: c, from: [c, e]) == .hit(2))
        #expect(stage.violation == nil)
    }

    /// Peers A, B and C discard the slot, and later become its voters again. C is then partitioned, and D replaces C as a voter.
    @Test func slotStaysAvailableIfVotersDiscardedItEarlier() throws {
        let order = try ScriptedQuorum.order(of: 7)
        let a = order[3]
        let b = order[4]
        let c = order[5]
        let d = order[6]
        var stage = try stage(7, voters: [a, b, c])
        var others = Array(order.prefix(3))
        stage.table(others + [a, b, c])
        for _ in 0..<2 {
            stage.settle(others + [a, b, c])
        }
        #expect(![a, b, c].contains { stage.storedValue($0) != nil })
        while let next = others.popLast() {
            stage.crash(next)
            stage.table(others + [a, b, c])
            for _ in 0..<2 {
                stage.settle(others + [a, b, c])
            }
        }
        #expect(stage.votes(a))
        #expect(stage.votes(b))
        #expect(stage.votes(c))
        stage.table([a, b, d])
        for _ in 0..<2 {
            stage.settle([a, b, d])
        }
        #expect(stage.write(2, at: a, asking: [a, d]) == .done)
        stage.lose()
        stage.table([a, b, c, d])
        stage.settle([a, b, c, d])
        #expect(stage.votes(a))
        #expect(stage.votes(b))
        #expect(stage.votes(c))
        #expect(stage.get(at: c, from: [b, c]) == .hit(2))
        #expect(stage.violation == nil)
    }

    /// Peers A, B and C are the voters. While C is partitioned, a new voter list takes over, and A and B crash. C then returns.
    @Test func slotStaysAvailableWhenLastVoterOfOldListReturns() throws {
        let order = try ScriptedQuorum.order(of: 6)
        let a = order[4]
        let b = order[5]
        let c = order[3]
        let d = order[0]
        let e = order[1]
        let f = order[2]
        var stage = try stage(6, voters: [a, b, c])
        stage.table([a, b, d, e, f])
        for _ in 0..<2 {
            stage.settle([a, b, d, e, f])
        }
        #expect(stage.write(2, at: d, asking: [d, e]) == .done)
        stage.lose()
        for crashed in [a, b, f] {
            stage.crash(crashed)
        }
        stage.table([c, d, e])
        stage.settle([c, d, e])
        #expect(stage.votes(c))
        #expect(stage.votes(d))
        #expect(stage.votes(e))
        #expect(stage.get(at: c, from: [c, e]) == .hit(2))
        #expect(stage.violation == nil)
    }

    /// The slot moves through three voter lists: `one`, `two` and `three`. After `two` has started voting, a voter of `one` discards the
    /// slot. That voter is then partitioned while `three` takes over.
    @Test func slotStaysAvailableWhenPeerReportsDepartedSuccessors() throws {
        let order = try ScriptedQuorum.order(of: 9)
        let one = Array(order[3...5])
        let two = Array(order[0...2])
        let three = Array(order[6...8])
        var stage = try stage(9, voters: one)
        stage.table(one + two)
        for _ in 0..<2 {
            stage.settle(one + two)
        }
        #expect(!one.contains { stage.storedValue($0) != nil })
        // The other two voters of `one` crash. Then the voters of `two` crash one at a time.
        stage.crash(one[1])
        stage.crash(one[2])
        var members = two + three
        stage.table(members)
        for _ in 0..<2 {
            stage.settle(members)
        }
        for crashed in two {
            stage.crash(crashed)
            members.removeAll { $0 == crashed }
            stage.table(members)
            for _ in 0..<2 {
                stage.settle(members)
            }
        }
        #expect(three.allSatisfy { stage.votes($0) })
        #expect(stage.write(2, at: three[0], asking: three) == .done)
        stage.lose()
        members.append(one[0])
        stage.table(members)
        stage.settle(members)
        #expect(stage.votes(one[0]))
        #expect(stage.votes(three[0]))
        #expect(stage.votes(three[1]))
        #expect(stage.get(at: one[0], from: [one[0], three[0]]) == .hit(2))
        #expect(stage.violation == nil)
    }

    /// Peers D, E and F take over the slot and overwrite a value. Peers A and B discard the slot, but peer C still has the old value. D, E
    /// and F are then partitioned from A, B and C.
    @Test func peerThatDiscardedSlotCountsOnlyTogetherWithItsSuccessors() throws {
        try expectViolation(of: .forgetsSuccessors) { mutant in
            let order = try ScriptedQuorum.order(of: 6)
            let a = order[4]
            let b = order[5]
            let c = order[3]
            let d = order[0]
            let e = order[1]
            let f = order[2]
            var stage = try stage(6, mutant, voters: [a, b, c])
            // Apply the placement twice. The second time, A and B learn only that D, E and F are all voting. After that, A and B have no
            // old voter list to report.
            for _ in 0..<2 {
                stage.table([a, b, d, e, f])
                for _ in 0..<2 {
                    stage.settle([a, b, d, e, f])
                }
            }
            #expect(stage.write(2, at: d, asking: [d, e]) == .done)
            stage.lose()
            stage.table([a, b, c])
            stage.settle([a, b, c])
            _ = stage.get(at: a, from: [a, c])
            return stage.violation
        }
    }

    /// Peer A discards the slot, and a later placement makes it a voter again. Peer A receives a seal because it was in the original voter
    /// list. It no longer has the data, so it must not claim to have the original list's writes.
    @Test func peerThatDiscardedSlotDoesNotVouchForItWhenSealedAgain() throws {
        try expectViolation(of: .forgetsSuccessors) { mutant in
            let order = try ScriptedQuorum.order(of: 6)
            let a = order[4]
            let b = order[5]
            let c = order[3]
            let d = order[0]
            let e = order[1]
            let f = order[2]
            var stage = try stage(6, mutant, voters: [a, b, c])
            for _ in 0..<2 {
                stage.table([a, b, d, e, f])
                for _ in 0..<2 {
                    stage.settle([a, b, d, e, f])
                }
            }
            #expect(stage.write(2, at: d, asking: [d, e]) == .done)
            stage.lose()
            for _ in 0..<2 {
                stage.table([a, b, c], knownTo: [a, c])
                stage.settle([a, c])
                stage.lose()
            }
            _ = stage.get(at: a, from: [a, c])
            return stage.violation
        }
    }

    /// The slot has moved through three voter lists: `one`, `two` and `three`. The voters of `one` still have their old data. The voters of
    /// `two` have discarded the slot, so they must report that `three` has taken over.
    @Test func peerThatDiscardedSlotReportsItsSuccessors() throws {
        try expectViolation(of: .forgetsSuccessors) { mutant in
            let order = try ScriptedQuorum.order(of: 9)
            let one = Array(order[6...8])
            let two = Array(order[3...5])
            let three = Array(order[0...2])
            var stage = try ScriptedQuorum(offsets: Array(repeating: 0, count: 9), minimumPeers: 3, mutant: mutant)
            stage.table(one)
            stage.settle(one)
            #expect(stage.write(1, at: one[0], asking: one) == .done)
            stage.table(one + two)
            stage.settle(one + two, droppingSealsFrom: one)
            for _ in 0..<2 {
                stage.table(two + three)
                for _ in 0..<2 {
                    stage.settle(two + three)
                }
            }
            #expect(stage.write(2, at: three[0], asking: three) == .done)
            stage.lose()
            stage.table(one + two)
            stage.settle(one + two)
            _ = stage.get(at: two[0], from: two)
            return stage.violation
        }
    }

    /// Peers D, E and F have taken over the slot, and are still voting on the other side of a partition. All that A, B and C know about the
    /// slot is that this takeover happened.
    @Test func clusterThatKnowsOfEarlierVotesDoesNotBootstrapAgain() throws {
        let order = try ScriptedQuorum.order(of: 6)
        let a = order[3]
        let b = order[4]
        let c = order[5]
        let d = order[0]
        let e = order[1]
        let f = order[2]
        var stage = try stage(6, voters: [a, b, c])
        for _ in 0..<2 {
            stage.table([a, b, c, d, e, f])
            stage.settle([a, b, c, d, e, f])
        }
        #expect(stage.votes(d))
        #expect(stage.votes(e))
        #expect(stage.votes(f))
        stage.table([a, b, c])
        stage.settle([a, b, c])
        stage.set(2, at: a, asking: [a, b])
        _ = stage.get(at: d, from: [d, e])
        #expect(stage.violation == nil)
    }
}
