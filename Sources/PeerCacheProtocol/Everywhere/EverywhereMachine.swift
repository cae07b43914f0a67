package import PeerCacheCore

/// Decides for one instance and one value that every instance has: who loads it, whose stamp to compare with this one's, and what to take.
///
/// There is one message: two instances compare their stamps, and the one that is behind takes the other's value. Whoever loads the value compares with
/// all. One member, the leader, loads it when it is due, and passes on what it takes from others; they compare with the leader now and then.
///
/// During a deploy, a value may come from a version of the application whose type has other fields. Such an *incomplete* value is held and
/// passed on like any other, but readers do not see it. The instance runs a *local load* for its own readers instead, and confirms the
/// stamp only after that. The result of a local load is not passed on, because the two versions would then reload each other's values forever.
package struct EverywhereMachine: Sendable {
    /// Who is there, as this instance sees it.
    package struct Members: Sendable {
        package var me: PeerID
        /// All that can be asked, without this one.
        package var others: [PeerID]
        /// Those of all that may lead.
        package var electable: [PeerID]
        /// Equal at two instances that see the same members.
        package var digest: UInt64

        package init(me: PeerID, others: [PeerID], electable: [PeerID], digest: UInt64) {
            (self.me, self.others, self.electable, self.digest) = (me, others, electable, digest)
        }
    }

    package enum Effect: Hashable, Sendable {
        /// Send this instance's stamp to the other one, take what it answers if that is newer, and call ``answered(by:_:now:)``.
        case compare(PeerID)
        /// Mint a stamp, run the loader, and call ``loaded(_:under:now:)``.
        case load(number: UInt64)
        /// The load has taken too long, and has failed.
        case giveUp(number: UInt64)
    }

    /// What becomes of another instance's request.
    package enum Verdict: Hashable, Sendable {
        /// This one has something newer: answer with it.
        case newer
        /// This one is behind: compare with the asker, then judge again.
        case behind
        /// Both have the same, and see the same members or not.
        case same(agrees: Bool)
        /// The asker is no member here yet. Whoever gets an answer is known to all that are asked later: see ``isEverywhere(_:)``.
        case stranger
    }

    package enum Answer: Hashable, Sendable {
        /// It has what this stamp stands for, and sees the same members.
        case has(Stamp)
        /// It has the same value, and sees other members.
        case disagrees
        /// It had something newer, which has been taken, or nothing.
        case heard
        /// It does not know the name: nobody reads the value there.
        case unaware
        /// Its type or codec is another one: it has a value of its own.
        case incompatible
        /// This instance is no member there yet.
        case stranger
        case none
    }

    /// What to do with the result of a load.
    package enum LoadOutcome: Hashable, Sendable {
        /// The load timed out, or its result is no longer needed.
        case obsolete
        case failed
        /// Call ``take(_:isComplete:)`` with the value.
        case shared
        /// Show the value to this instance's readers only.
        case local
    }

    private struct Load {
        let number: UInt64
        /// In monotonic nanoseconds.
        let began: Int64
        /// Whether the load started because the value was due, so that no reload waits for it.
        let isRefresh: Bool
        /// For a local load, the stamp of the incomplete value that it replaces.
        let replaces: Stamp?
    }

    private struct Other {
        /// What it has at least; nil: it has not answered.
        var has: Stamp?
        var isAsked = false
        var isUnaware = false, isIncompatible = false
        /// How often in a row there was no answer.
        var misses = 0
        /// Monotonic nanoseconds: not before, and the next time without a reason.
        var retryAt = Int64.min
        var pollAt = Int64.min

        /// It takes no part.
        var isOut: Bool { isUnaware || isIncompatible }

        /// There is a reason to ask again whoever was passed over.
        mutating func forgive() { (isUnaware, isIncompatible, misses, retryAt) = (false, false, 0, .min) }
    }

    static let pollNanoseconds: Int64 = 5_000_000_000
    /// Doubles with each answer that does not come: it may be a large value that was sent in vain.
    static let retryNanoseconds: Int64 = 100_000_000
    static let retryDoublingsMax = 6
    /// A reload has a caller waiting, who should not wait for seconds after the other instance has become reachable again.
    static let reloadRetryDoublingsMax = 2
    /// So long an instance without a value looks for one before it loads.
    static let searchNanoseconds: Int64 = 3_000_000_000
    /// A load that takes longer has failed.
    package static let loadNanoseconds: Int64 = 60_000_000_000
    static let loadPauseNanoseconds: Int64 = 2_000_000_000
    /// Reloads that arrive while another reload's loader runs share the next load, but wait for it only this long.
    static let reloadDelayNanoseconds: Int64 = 1_000_000_000
    /// Bounds the loads that pile up while the data source hangs.
    static let runningMax = 8
    /// So long each instance waits for the one before it, whose loader may fail there only.
    static let turnNanoseconds: Int64 = 10_000_000_000

    private let seed: UInt64
    private let refreshMilliseconds: UInt64
    /// Of the value that is held; zero: there is none.
    package private(set) var held = Stamp.zero
    /// The stamp of the value that readers see. It differs from ``held`` only while versions with different fields run together.
    package private(set) var shown = Stamp.zero
    /// The latest held stamp for which readers see a complete value that is at least as new.
    private var complete = Stamp.zero
    private var members: Members?
    /// The electable ones by hash, and those of them that take part.
    private var byHash: [PeerID] = [], ranked: [PeerID] = []
    private var others: [PeerID: Other] = [:]  // looked up by the order of `members`
    private var searchEnds: Int64?
    /// Loads are numbered. `good` is the last one that brought a value, under the stamp `goodStamp`.
    private var begun: UInt64 = 0, good: UInt64 = 0
    private var goodStamp = Stamp.zero
    /// In the order of their numbers.
    private var loads: [Load] = []
    /// After a failure, only reloads start a load before this time.
    private var loadAt = Int64.min
    /// The load that somebody waits for, and how many do.
    private var wanted: UInt64 = 0, reloads = 0

    /// - Parameter refreshMilliseconds: the value's age at which it is due.
    package init(name: String, refreshMilliseconds: UInt64) {
        (seed, self.refreshMilliseconds) = (publicHash(name), refreshMilliseconds)
    }

    // MARK: Members

    /// O(1) if they are the same.
    package mutating func follow(digest: UInt64, _ members: () -> Members) {
        guard digest != self.members?.digest else { return }
        let new = members()
        var followed: [PeerID: Other] = [:]
        for id in new.others {
            followed[id] = others[id] ?? Other()
            // A death or a return may have left somebody behind; and a deploy brings instances that know the name.
            followed[id]?.pollAt = .min
            followed[id]?.forgive()
        }
        (others, self.members) = (followed, new)
        byHash = new.electable.map { ($0, rank($0)) }.sorted { $0.1 < $1.1 }.map(\.0)
        elect()
    }

    private func rank(_ id: PeerID) -> UInt64 {
        withUnsafeBytes(of: (id.high.littleEndian, id.low.littleEndian)) { publicHash($0, seed: seed) }
    }

    /// To be called when somebody begins or ceases to take part.
    private mutating func elect() { ranked = byHash.filter { others[$0]?.isOut != true } }

    /// The first by hash of those that know the name. Two instances may differ for a moment: then there is one load too many.
    package var leader: PeerID? { ranked.first }

    /// The members' digest to send with a comparison. A matching digest confirms the held stamp, so it is inverted while readers do not
    /// see that value yet.
    package var digest: UInt64 { members.map { complete < held ? ~$0.digest : $0.digest } ?? 0 }

    // MARK: Steps

    /// To be called now and then, and after each change.
    package mutating func step(now: Instant) -> [Effect] {
        guard let members else { return [] }
        let leader = leader, leads = leader == members.me, nanoseconds = now.nanoseconds
        // If only this instance cannot reach the leader, it hears from the next one.
        let deputy = leads ? nil : ranked.first { others[$0]?.misses == 0 }
        var effects: [Effect] = []
        if searchEnds == nil { searchEnds = nanoseconds &+ Self.searchNanoseconds }
        // Without a value one after the other is asked, as each would send the whole value.
        var mayAsk = held > .zero || !members.others.contains { others[$0]?.isAsked == true }
        // Whoever has loaded the value tells all, also when it does not lead.
        let tellsAll = leads || reloads > 0 || held == goodStamp
        for id in members.others where mayAsk {
            guard let other = others[id], !other.isAsked, !other.isOut, nanoseconds >= other.retryAt else { continue }
            let tells = (tellsAll || held == .zero) && other.has.map { $0 < held } ?? true
            guard tells || (id == leader || id == deputy) && nanoseconds >= other.pollAt else { continue }
            others[id]?.isAsked = true
            effects.append(.compare(id))
            mayAsk = held > .zero
        }
        while let oldest = loads.first, nanoseconds &- oldest.began >= Self.loadNanoseconds {
            loads.removeFirst()
            loadAt = nanoseconds &+ Self.loadPauseNanoseconds
            effects.append(.giveUp(number: oldest.number))
        }
        if let load = nextLoad(now) {
            begun = load.number
            loads.append(load)
            effects.append(.load(number: begun))
        }
        return effects
    }

    /// The load to start now. Reloads and local loads do not wait for a running refresh, because that may hang.
    private func nextLoad(_ now: Instant) -> Load? {
        let time = now.nanoseconds
        guard loads.count < Self.runningMax, loads.allSatisfy({ $0.isRefresh || time &- $0.began >= Self.reloadDelayNanoseconds }) else {
            return nil
        }
        if wanted > begun { return Load(number: begun + 1, began: time, isRefresh: false, replaces: nil) }
        guard time >= loadAt else { return nil }
        if loads.isEmpty, isDue(now) { return Load(number: begun + 1, began: time, isRefresh: true, replaces: nil) }
        guard complete < held, !loads.contains(where: { $0.replaces == held }) else { return nil }
        return Load(number: begun + 1, began: time, isRefresh: false, replaces: held)
    }

    /// Whether it is this instance's turn to load: the leader's at once, the others' one after the other if that brings nothing.
    private func isDue(_ now: Instant) -> Bool {
        guard let me = members?.me, let turn = ranked.firstIndex(of: me) else { return false }
        let patience = Int64(turn) * Self.turnNanoseconds, dueAt = held.milliseconds + refreshMilliseconds
        guard held == .zero else { return dueAt + UInt64(patience / 1_000_000) <= now.clusterMilliseconds }
        return turn == 0 ? hasSearched(now.nanoseconds) : now.nanoseconds &- patience >= searchEnds ?? .max
    }

    private func hasSearched(_ now: Int64) -> Bool {
        now >= searchEnds ?? .max || members?.others.allSatisfy { others[$0]?.has != nil || others[$0]?.isOut == true } == true
    }

    /// A value has come. False: it is not newer than what is held, and must not be taken.
    ///
    /// Show the value to readers if ``shown`` equals its stamp afterwards.
    /// - Parameter isComplete: whether the value was loaded with the same fields as this instance's type has.
    package mutating func take(_ stamp: Stamp, isComplete: Bool = true) -> Bool {
        guard stamp > held else { return false }
        held = stamp
        if isComplete, stamp > shown { (shown, complete) = (stamp, stamp) }
        return true
    }

    /// Call this after a load has failed. Returns true if readers should see the held value although it is incomplete, because they
    /// have never had a complete one.
    package mutating func fallBackToIncomplete() -> Bool {
        guard complete == .zero, held > shown else { return false }
        shown = held
        return true
    }

    /// This instance's clock goes back, and it would refuse for long what others load. What it shows stays until it has compared.
    package mutating func startOver() {
        (held, goodStamp, searchEnds, others, members) = (.zero, .zero, nil, [:], nil)
        // A load that runs has a stamp of before: it has failed.
        (loads, good, loadAt, shown, complete) = ([], 0, .min, .zero, .zero)
        (byHash, ranked) = ([], [])
    }

    // MARK: Comparing

    /// Another instance has sent its stamp, and the digest of the members that it sees.
    package mutating func asked(by other: PeerID, _ stamp: Stamp, digest: UInt64) -> Verdict {
        guard let asker = others[other] else { return .stranger }
        if asker.isOut {
            others[other]?.forgive()
            elect()
        }
        if stamp != held { return stamp < held ? .newer : .behind }
        let agrees = digest == members?.digest
        if agrees { others[other]?.has = stamp }
        return .same(agrees: agrees && complete == held)
    }

    package mutating func answered(by id: PeerID, _ answer: Answer, now: Instant) {
        guard var other = others[id] else { return }
        other.isAsked = false
        other.pollAt = now.nanoseconds &+ Self.pollNanoseconds
        let retryAt = now.nanoseconds &+ Self.retryNanoseconds, wasOut = other.isOut
        if answer != .none { other.misses = 0 }
        switch answer {
        case .has(let stamp): other.has = max(stamp, other.has ?? .zero)
        case .heard: other.has = other.has ?? .zero
        case .disagrees: other.retryAt = retryAt
        case .unaware: other.isUnaware = true
        case .incompatible: other.isIncompatible = true
        case .stranger: (other.retryAt, other.pollAt) = (retryAt, .min)
        case .none:
            let doublings = min(other.misses, isAwaited ? Self.reloadRetryDoublingsMax : Self.retryDoublingsMax)
            other.retryAt = now.nanoseconds &+ Self.retryNanoseconds << Int64(doublings)
            (other.misses, other.pollAt) = (other.misses + 1, .min)
        }
        others[id] = other
        if other.isOut != wasOut { elect() }
    }

    // MARK: Loading

    /// - Parameter stamp: of the moment before the loader began, so that what was loaded later wins; nil: it failed.
    package mutating func loaded(_ number: UInt64, under stamp: Stamp?, now: Instant) -> LoadOutcome {
        guard let index = loads.firstIndex(where: { $0.number == number }) else { return .obsolete }
        let load = loads.remove(at: index)
        guard let stamp else {
            loadAt = now.nanoseconds &+ Self.loadPauseNanoseconds
            return .failed
        }
        loadAt = .min
        guard let replaced = load.replaces else {
            loads.removeFirst(index)
            (good, goodStamp) = (number, stamp)
            return .shared
        }
        guard replaced > complete, stamp > shown else { return .obsolete }
        (shown, complete) = (stamp, replaced)
        return .local
    }

    /// Somebody wants a load that begins from now on. Call ``endReload()`` when it is ``isEverywhere(_:)``, or nobody waits any more.
    /// - Returns: its number. Reloads that arrive before that load has started share it.
    package mutating func reload() -> UInt64 {
        reloads += 1
        wanted = begun + 1
        // An instance may know the name by now, or be of another version.
        for id in members?.others ?? [] { others[id]?.forgive() }
        elect()
        return wanted
    }

    /// The numbers of the loads whose results are still needed, in ascending order.
    package var running: [UInt64] { loads.map(\.number) }

    package var isAwaited: Bool { reloads > 0 }

    package mutating func endReload() { reloads -= 1 }

    /// Whether the load, or a later one, has brought a value; nil: it has not ended.
    package func hasBrought(_ number: UInt64) -> Bool? {
        if good >= number { return true }
        return number > begun || loads.contains { $0.number == number } ? nil : false
    }

    /// Whether all instances have what the load brought, or something newer.
    ///
    /// Also those that have joined meanwhile, whoever gave them an older value: that one knew them as members, so it agrees with this one only when this one
    /// knows them, too.
    /// Instances that have a value of another type do not count: see ``hasIncompatible``.
    package func isEverywhere(_ number: UInt64) -> Bool {
        good >= number && complete >= goodStamp && others.values.allSatisfy { $0.isOut || $0.has.map { $0 >= goodStamp } ?? false }
    }

    package var hasIncompatible: Bool { others.values.contains(where: \.isIncompatible) }

    /// What this instance holds is not what it has loaded last. As clocks differ, that may have been loaded earlier; what it loads next wins.
    package var isOvertaken: Bool { held != goodStamp }
}
