import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that a cached nil obeys every invalidation that a value would.
@Suite(.simulated, .timeLimit(.minutes(3))) struct CachedAbsenceTests {
    enum Source: CaseIterable {
        case callersLoader
        case ownersLoader
        case closure
        case strict
    }

    /// One peer's cache of roles. Each user has a tag, with or without a role.
    private struct Roles {
        let cache: Cache<Int, String>
        let rows: Rows
        let source: Source

        init(_ peer: CachePeer, _ rows: Rows, _ source: Source = .callersLoader, version: CacheOptions.Version? = nil) {
            self.rows = rows
            self.source = source
            var options = source == .strict ? CacheOptions.strict : CacheOptions.reloadable()
            options.absentFor = .minutes(10)
            options.loadsOn = source == .ownersLoader ? .owner : .caller
            options.version = version
            if source == .closure {
                cache = peer.cache("roles", key: Int.self, value: String.self, options: options)
            } else {
                cache = peer.cache("roles", key: Int.self, value: String.self, options: options) { id, _ in
                    Loaded(rows.query(id), tags: ["user:\(id)"])
                }
            }
        }

        func role(of id: Int) async throws -> String? {
            guard source == .closure else { return try await cache.get(id) }
            return try await cache.getOrLoad(id) { _ in Loaded(rows.query(id), tags: ["user:\(id)"]) }
        }

        func roles() async throws -> [String?] {
            var roles: [String?] = []
            for id in users {
                roles.append(try await role(of: id))
            }
            return roles
        }

        /// Gives the users with even IDs a role.
        func promote() async {
            for id in users where id.isMultiple(of: 2) {
                rows.set(id, "editor")
                await cache.invalidate(tagged: "user:\(id)")
            }
        }
    }

    private static let users = 0..<20
    private static let promoted: [String?] = users.map { $0.isMultiple(of: 2) ? "editor" : nil }

    @Test(arguments: Source.allCases, [1, 3])
    func tagRemovesOnlyItsOwnAbsences(source: Source, peerCount: Int) async throws {
        guard source != .strict || peerCount > 1 else { return }
        try await withTestCluster(peerCount, configure: { $0.minimumPeers = peerCount / 2 + 1 }) { cluster in
            let rows = Rows()
            let all = cluster.peers.map { Roles($0, rows, source) }
            try await cluster.settle()
            _ = try await all[0].roles()

            await all[0].promote()
            for roles in all.reversed() {
                #expect(try await roles.roles() == Self.promoted)
            }
            #expect(rows.queries == Self.users.count + Self.users.count / 2)
        }
    }

    @Test(arguments: [false, true]) func absenceKeepsItsTagsWhenItsOwnerIsReplaced(isKilled: Bool) async throws {
        let rows = Rows()
        try await withTestCluster(2, prepare: { _ = Roles($0, rows) }) { cluster in
            let originals = cluster.peers
            _ = try await Roles(originals[0], rows).roles()
            for peer in originals {
                _ = try await cluster.join()
                try await ClusterClock.sleep(for: .seconds(1))
                if isKilled {
                    try await cluster.kill(peer)
                } else {
                    try await cluster.stop(peer)
                }
                try await cluster.settle()
            }

            let roles = Roles(cluster.peers[0], rows)
            await roles.promote()
            #expect(try await roles.roles() == Self.promoted)
            #expect(rows.queries == Self.users.count + Self.users.count / 2)
        }
    }

    @Test func tagRemovesTheAbsencesOfOtherVersions() async throws {
        try await withTestCluster(2) { cluster in
            let rows = Rows()
            let old = Roles(cluster.peers[0], rows, version: 1)
            let new = Roles(cluster.peers[1], rows, version: 2)
            try await cluster.settle()
            try await ClusterClock.sleep(for: .seconds(1))
            _ = try await new.roles()

            await old.promote()
            #expect(try await new.roles() == Self.promoted)
        }
    }

    @Test func tagRemovesValuesThatWereBuiltFromTheAbsence() async throws {
        try await withTestCluster(2) { cluster in
            let rows = Rows()
            let all = cluster.peers.map { Roles($0, rows) }
            let menus = zip(cluster.peers, all).map { peer, roles in
                peer.cache("menus", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [roles.cache])) {
                    [cache = roles.cache] in
                    try await cache.get($0) ?? "guest"
                }
            }
            try await cluster.settle()
            try await menus[0].expect(2, "guest")

            await all[0].promote()
            try await menus[1].expect(2, "editor")
        }
    }

    /// A value without recorded reads is removed by every change to an input.
    @Test func changeToAnInputRemovesAnAbsenceWithoutRecordedReads() async throws {
        try await withTestCluster(2) { cluster in
            let rows = Rows()
            let input = cluster.peers[0].cache("input", key: Int.self, value: String.self, options: .reloadable())
            let options = CacheOptions.reloadable().with(absentFor: .minutes(10), dependsOn: [input])
            let derived = cluster.peers[0].cache("derived", key: Int.self, value: String.self, options: options) { rows.query($0) }
            try await cluster.settle()
            #expect(try await derived.getMany(Self.users).isEmpty)

            for id in Self.users {
                rows.set(id, "new")
            }
            await input.invalidate(1)
            #expect(try await derived.getMany(Self.users).count == Self.users.count)
        }
    }

    @Test(arguments: [0, 1]) func absenceFromBeforeATagRemovalIsNeitherStoredNorSharedWithLaterReaders(reader: Int) async throws {
        try await withTestCluster(2) { cluster in
            let rows = Rows()
            let caches = cluster.peers.map { peer in
                peer.cache("roles", key: Int.self, value: String.self, options: .reloadable().with(absentFor: .minutes(10))) { id, _ in
                    let role = rows.query(id)
                    try await ClusterClock.sleep(for: .milliseconds(200))
                    return Loaded(role, tags: ["user"])
                }
            }
            try await cluster.settle()
            async let earlier = caches[reader].get(1)
            try await eventually("the load has read the row") { rows.queries == 1 }

            rows.set(1, "editor")
            await caches[reader].invalidate(tagged: "user")
            try await caches[reader].expect(1, "editor")
            #expect(try await earlier == nil)
            try await caches[1 - reader].expect(1, "editor")
        }
    }

    /// The owner has not received the invalidation, as after a crash of its predecessor or while the removal is queued.
    @Test(arguments: [false, true]) func processDoesNotReadAnAbsenceThatItHasInvalidated(byTag: Bool) async throws {
        try await withTestCluster(2) { cluster in
            let rows = Rows()
            let all = cluster.peers.map { Roles($0, rows) }
            try await cluster.settle()
            _ = try await all[0].roles()
            let untyped = all[0].cache.untyped
            let id = try #require(Self.users.first { !untyped.cluster.routing.isOwned(untyped.descriptor.hash($0.keyBytes)) })

            rows.set(id, "editor")
            if byTag {
                untyped.bulkRemover.queueRemoval(of: [untyped.descriptor.tagNames.hash("user:\(id)")])
            } else {
                let stamp = untyped.cluster.makeStamp(above: .zero)
                untyped.invalidator.noteInvalidation(of: untyped.descriptor.key(id.keyBytes), at: stamp, under: 0)
            }
            #expect(try await all[0].role(of: id) == "editor")
        }
    }

    @Test func explainReportsACachedAbsenceAndItsTags() async throws {
        try await withTestCluster(2) { cluster in
            let rows = Rows()
            let all = cluster.peers.map { Roles($0, rows) }
            try await cluster.settle()
            _ = try await all[0].role(of: 2)

            for roles in all {
                let explanation = try await roles.cache.explain(2, tag: "user:2")
                #expect(explanation.description.contains("nil is cached"))
                #expect(!explanation.isHeld)
                #expect(explanation.hasTag == true)
                #expect(explanation.ttlLeftMilliseconds ?? 0 > 500_000)
                #expect(try await roles.cache.explain(2, tag: "user:3").hasTag == false)
            }
            await all[0].promote()
            let removed = try await all[1].cache.explain(2)
            #expect(removed.description.contains("not cached"))
            #expect(removed.lastEvent?.loss == .removedByTag)
        }
    }
}
