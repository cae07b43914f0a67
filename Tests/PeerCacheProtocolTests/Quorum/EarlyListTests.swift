import Testing
import PeerCacheTestTraits

/// Tests an "early" voter list. The members of such a list adopt it long before they start voting in it. In the meantime, other voter lists
/// vote on the slot. The early list's members learn of those votes only when another peer adopts the early list's placement.
@Suite(.parallel) struct EarlyListTests {
    /// A schedule with three voter lists, which vote in this order: (A, B, C), then (Y, V, W), then (Z, X, Y). The third list is the early
    /// list, because its members adopt it before any list has voted.
    private struct Schedule {
        var stage: ScriptedQuorum
        let a: Int
        let b: Int
        let c: Int
        let v: Int
        let w: Int
        let x: Int
        let y: Int
        let z: Int
        private let second: Int
        private let third: Int

        init() throws {
            let order = try ScriptedQuorum.order(of: 8)
            a = order[0]
            z = order[1]
            x = order[2]
            y = order[3]
            v = order[4]
            w = order[5]
            b = order[6]
            c = order[7]
            stage = try ScriptedQuorum(offsets: Array(repeating: 0, count: 8), minimumPeers: 3)
            let first = stage.table([a, b, c], knownTo: [])
            second = stage.table([y, v, w, b, c], knownTo: [])
            third = stage.table([z, x, y, v], knownTo: [])
            stage.advance(10)
            for peer in [y, v, w] {
                stage.learn(second, peer)
            }
            stage.settle([y, v, w])
            for peer in [z, x, y] {
                stage.learn(third, peer)
            }
            stage.settle([z, x, y])
            for peer in [a, b, c] {
                stage.learn(first, peer)
            }
            stage.settle([a, b, c])
            #expect(stage.write(1, at: a, asking: [a, b, c]) == .done)
            stage.lose()
            for peer in [b, c] {
                stage.learn(second, peer)
            }
            stage.settle([v, w, b, c])
            #expect(stage.votes(v))
            #expect(stage.votes(w))
            #expect(stage.write(2, at: v, asking: [v, w]) == .done)
            stage.lose()
            stage.learn(third, v)
        }

        /// Lets Z and X vote in the third list. Y has adopted that list too, but does not vote in it.
        mutating func voteLate() {
            stage.settle([z, x, y, v], droppingSealsFrom: [y])
            #expect(stage.votes(z))
            #expect(stage.votes(x))
            #expect(!stage.votes(y))
            #expect(stage.write(3, at: z, asking: [z, x]) == .done)
            stage.lose()
            stage.crash(v)
            stage.crash(z)
        }
    }

    /// V and Z crash, so only X has the last write. X's voter list was adopted early but voted last. If lists were ordered by their
    /// adoption time, X's list would look outdated, and the new voters would not fetch X's data.
    @Test func listIsDatedByItsVotesAndNotByItsAdoption() throws {
        var schedule = try Schedule()
        schedule.voteLate()
        let a = schedule.a
        let b = schedule.b
        let w = schedule.w
        let x = schedule.x
        let y = schedule.y
        schedule.stage.table([a, b, w, x, y])
        schedule.stage.settle([a, b, w, x, y], droppingSealsFrom: [x])
        #expect(schedule.stage.votes(a))
        #expect(schedule.stage.votes(y))
        #expect(schedule.stage.get(at: y, from: [y, a]) == .hit(3))
        #expect(schedule.stage.violation == nil)
    }

    /// Z and X crash. Y belongs to their voter list, but has never voted in it. Y must still report that list, because Y is the only
    /// remaining peer that can report it.
    @Test func nonVoterOfEarlyListStillReportsItAsLatest() throws {
        var schedule = try Schedule()
        schedule.voteLate()
        schedule.stage.crash(schedule.x)
        let members = [schedule.a, schedule.b, schedule.w, schedule.y]
        schedule.stage.table(members)
        schedule.stage.settle(members)
        #expect(!members.contains { schedule.stage.votes($0) }, "the last write is lost, so no member may vote")
    }

    /// Y responds to a seal and then moves to another placement. After Y's response, V votes in another list. V then adopts the placement
    /// of the early list.
    ///
    /// Y's response is older than V's vote, so the response would make the early list look outdated. The new voters must therefore seal Y
    /// again.
    @Test func peerThatRespondedBeforeLaterVoteIsSealedAgain() throws {
        var schedule = try Schedule()
        let c = schedule.c
        let v = schedule.v
        let w = schedule.w
        let x = schedule.x
        let y = schedule.y
        let z = schedule.z
        schedule.stage.table([y, w, c], knownTo: [y])
        schedule.stage.settle([z, x, v, y], droppingSealsFrom: [y])
        #expect(!schedule.stage.votes(z))
        #expect(!schedule.stage.votes(x))
        schedule.stage.table([z, x, y, v])
        schedule.stage.settle([z, x, y, v])
        #expect(schedule.stage.votes(z))
        #expect(schedule.stage.votes(x))
        #expect(schedule.stage.votes(y))
        #expect(schedule.stage.get(at: z, from: [z, x]) == .hit(2))
        #expect(schedule.stage.violation == nil)
    }
}
