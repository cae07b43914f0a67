import NIOCore
import PeerCacheCore
import Testing

@testable import PeerCache
@testable import PeerCacheTransport

/// Values that come while a reader asks for them elsewhere.
@Suite(.timeLimit(.minutes(2))) struct LateArrivalTests {
    /// A former owner of everything, which holds nothing.
    private final class FormerOwner: Sendable {
        private struct State {
            /// Pages with this slot wait; nil: all do.
            var slot: Slot?
            /// No page waits any more.
            var isReleased = false
            var pulls: [(id: UInt64, request: PullRequest)] = []
            var gets: [UInt64] = []
            /// The answer to each `get`, with its stamp; nil: they wait.
            var answer: (status: ResponseStatus, clock: UInt64)?
        }
        private let state = Lock(State())
        /// All slots are held, with nothing in them.
        private let store: ByteStore
        private let claimsTake: TimeAmount

        init(claimsTake: TimeAmount = .zero) throws {
            self.claimsTake = claimsTake
            store = try ByteStore(limit: 8 << 20, shards: 1)
            for slot in Slot.all { store.adopt(slot) }
        }

        var isAskedForPages: Bool { state.withLock { !$0.pulls.isEmpty } }
        func isAskedFor(_ slot: Slot) -> Bool { state.withLock { $0.pulls.contains { $0.request.slots.contains(slot) } } }
        var gets: [UInt64] { state.withLock { $0.gets } }

        func answer(_ request: WireRequest, _ connection: PeerConnection) -> Bool {
            let id = request.id
            switch request.kind {
            case .claim:
                guard let slots = try? PageReader.claim(request.value).slots else { return false }
                let claimed = ClaimAnswer(complete: slots, owned: [SlotsSince(since: 1, slots: slots)])
                connection.channel.eventLoop.scheduleTask(in: claimsTake) {
                    self.respond(id, PageWriter.claimAnswer(claimed, floors: []), connection)
                }
            case .pull:
                guard let pull = try? PageReader.pull(request.value) else { return false }
                let waits = state.withLock { state in
                    let waits = !state.isReleased && state.slot.map { pull.slots.contains($0) } ?? true
                    if waits { state.pulls.append((id, pull)) }
                    return waits
                }
                if !waits { respond(id, page(pull), connection) }
            case .get:
                state.withLock { $0.gets.append(id) }
                guard let (status, clock) = state.withLock({ $0.answer }) else { break }
                var response = WireResponse(id: id, status: status)
                response.stamp = Stamp(clock: clock, origin: 1)
                connection.respond(response)
            default: return false
            }
            return true
        }

        func answerGets(with status: ResponseStatus, clock: UInt64) { state.withLock { $0.answer = (status, clock) } }

        /// Answers what waits, but for pages with this slot. Nil: them too.
        func answerPulls(without slot: Slot?, on connection: PeerConnection) {
            let pulls = state.withLock { state in
                (state.slot, state.isReleased) = (slot, slot == nil)
                defer { state.pulls.removeAll { pull in slot.map { !pull.request.slots.contains($0) } ?? true } }
                return state.pulls.filter { pull in slot.map { !pull.request.slots.contains($0) } ?? true }
            }
            for (id, request) in pulls { respond(id, page(request), connection) }
        }

        private func page(_ request: PullRequest) -> [UInt8] { store.page(request, now: Tick(milliseconds: 1)) { _ in [] } ?? [] }

        private func respond(_ id: UInt64, _ bytes: [UInt8], _ connection: PeerConnection) {
            Reply(id: id, connection: connection).send(ByteBuffer(bytes: bytes))
        }
    }

    /// A key that the peer owns once the other one has joined.
    private func ownKey(of cache: Cache<Int, String>) async throws -> Int {
        let peer = cache.core.peer
        try await eventually("both are placed") { peer.table.routing.placement.members.count == 2 }
        return try #require((0..<100).first { peer.table.routing.isOwned(cache.core.hash($0.keyBytes)) })
    }

    /// A busy machine answers late. A session would be taken for missing, and a counter would begin anew.
    @Test func keysAreNotMissingBeforeTheFormerHolderHasSaidWhatItHas() async throws {
        try await runAlone(testConfiguration { $0.requestTimeout = .seconds(1) }) { peer in
            let cache = peer.cache("c", key: Int.self, value: String.self, options: .init(copies: 1, throwsIfUnreachable: true))
            try await ScriptedPeer.join(peer, weight: 1, script: { $0 == .claim ? nil : .ok }) { _, _ in
                let key = try await ownKey(of: cache)
                try await eventually("it goes on without the answer") {
                    peer.core.replicator.serving(cache.core.hash(key.keyBytes)) != .claiming
                }
                // At the same time: the claim ends after ten seconds.
                async let read = expectError(.peerUnreachable) { _ = try await cache.get(key) }
                try await expectError(.peerUnreachable) { try await cache.update(key) { $0 = "first" } }
                _ = try await read
            }
        }
    }

    /// If each answer comes too late for its claim, nothing is ever fetched.
    @Test func aSlowAnswerToAClaimCounts() async throws {
        let former = try FormerOwner(claimsTake: .milliseconds(700))
        try await runAlone(testConfiguration()) { peer in
            _ = peer.cache("c", key: Int.self, value: String.self)
            try await ScriptedPeer.join(peer, weight: 1, script: { _ in .ok }, answer: { former.answer($0, $1) }) { _, _ in
                try await eventually("it fetches") { former.isAskedForPages }
            }
        }
    }

    /// Gives `body` a key with the value "v" whose slot is in doubt, and the former owner, whose page of that slot waits.
    private func withDoubtedKey(_ body: @Sendable (Cache<Int, String>, Int, FormerOwner, PeerConnection) async throws -> Void) async throws
    {
        let former = try FormerOwner()
        try await runAlone(testConfiguration()) { peer in
            let cache = peer.cache("c", key: Int.self, value: String.self, options: .init(copies: 1, nearFor: .zero))
            for key in 0..<100 { try await cache.set(key, "v") }
            try await ScriptedPeer.join(peer, weight: 1, script: { _ in .ok }, answer: { former.answer($0, $1) }) { _, connection in
                try await eventually("it gathers what it owns") { former.isAskedForPages }
                let key = try await ownKey(of: cache), hash = cache.core.hash(key.keyBytes), slot = Slot(hash: hash)
                former.answerPulls(without: slot, on: connection)
                try await eventually("the slot's turn comes") { former.isAskedFor(slot) }
                #expect(peer.core.replicator.serving(hash) == .doubtful)
                try await body(cache, key, former, connection)
            }
        }
    }

    /// The slot is complete before the former holder has answered the reader, and that one has let it go: what is here counts.
    @Test func whatIsHereIsFoundWhenTheFormerHolderHasLetGo() async throws {
        try await withDoubtedKey { cache, key, former, connection in
            async let read = cache.get(key)
            try await eventually("the other is asked") { !former.gets.isEmpty }
            former.answerPulls(without: nil, on: connection)
            try await eventually("the slot is complete") { cache.core.peer.replicator.serving(cache.core.hash(key.keyBytes)) == .open }
            for id in former.gets { connection.respond(WireResponse(id: id, status: .notHolder)) }
            #expect(try await read == "v")
        }
    }

    /// The value stays when the slot has been fetched. If it were missing until then, a session would end and a counter would begin anew.
    @Test(arguments: [ResponseStatus.absent, .ok], [false, true])
    func aValueThatIsNewerThanTheFormerHoldersIsNotMissing(theirs: ResponseStatus, isChange: Bool) async throws {
        try await withDoubtedKey { cache, key, former, _ in
            former.answerGets(with: theirs, clock: 1 << 16)
            let value = try await isChange ? cache.update(key) { $0 } : cache.get(key)
            #expect(value == "v")
        }
    }

    @Test func aValueThatTheFormerHolderHasRemovedSinceIsNotReturned() async throws {
        try await withDoubtedKey { cache, key, former, _ in
            former.answerGets(with: .absent, clock: cache.core.peer.clock.mint(above: 0))
            let value = try await cache.get(key)
            #expect(value == nil)
        }
    }

    /// On a busy machine the search for a key may begin when the key has another owner.
    @Test func aFormerOwnerDoesNotSayThatAKeyIsMissing() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .init(copies: 1)) }
            try await eventually("both are ready") { peers.allSatisfy(\.readiness.isReady) }
            let key = try await ownKey(of: caches[0]), other = caches[1].core
            try await caches[0].set(key, "v")
            if case .absent = await other.joinLoad(other.key(key.keyBytes), offers: false) { Issue.record("the key is taken for missing") }
            let ownersRouting = peers[0].core.table.routing
            let answer: KeyOwner.Answer<Found> = other.owner.read(other.hash(key.keyBytes), ownersRouting) { nil }
            if case .absent = answer { Issue.record("an outdated routing is believed") }
        }
    }

    /// An owner hears that it missed something: whom to ask for it, it finds out first. Until then nobody was asked, and all its keys were missed.
    @Test func whatIsHeldIsFoundBeforeItIsKnownWhoHasMore() async throws {
        try await withCluster(of: 2) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .init(nearFor: .zero))
            _ = peers[1].cache("c", key: Int.self, value: String.self, options: .init(nearFor: .zero))
            try await eventually("both hold copies") { peers.allSatisfy(\.readiness.isReady) }
            let core = peers[0].core
            for key in 0..<50 { try await cache.set(key, "v") }
            let hashes = (0..<50).map { key in key.withKeyBytes { cache.core.hash(Array($0)) } }
            let own = hashes.indices.filter { core.table.routing.isOwned(hashes[$0]) }
            core.replicator.handle(.missed(SlotSet(own.map { Slot(hash: hashes[$0]) })), core)
            for key in own { try await cache.expect(key, "v") }
        }
    }
}
