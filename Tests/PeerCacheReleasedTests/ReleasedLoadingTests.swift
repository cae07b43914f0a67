import PeerCache
import PeerCacheTesting
import Synchronization
import Testing
import PeerCacheTestTraits

private struct Row: Codable, Sendable, Equatable {
    var text: String
    var visits = 0
}

/// Checks the released API for `getOrLoad`, loaders that return `Loaded`, atomic updates and tags.
@Suite(.realTime, .timeLimit(.minutes(3))) struct ReleasedLoadingTests {
    @Test func getOrLoadRunsTheClosureOnlyOnAMiss() async throws {
        try await withPeers(2) { peers in
            let caches = peers.map { $0.cache("rows", key: Int.self, value: Row.self, options: .init(staleFor: .seconds(60))) }
            for key in 0..<10 {
                #expect(try await caches[0].getOrLoad(key) { Row(text: "row \(key)") } == Row(text: "row \(key)"))
                #expect(try await caches[1].getOrLoad(key) { nil } == Row(text: "row \(key)"))
            }
            let loaded = try await caches[1].getOrLoad(10) { old in Loaded(old ?? Row(text: "new"), ttl: .seconds(60), tags: ["t"]) }
            #expect(loaded?.text == "new")
            #expect(try await caches[0].getOrLoad(11) { _ in Loaded(nil) } == nil)
            try await caches[0].removeAll(tagged: "t")
            #expect(try await caches[1].get(10) == nil)
            #expect(try await caches[1].get(9) == Row(text: "row 9"))
        }
    }

    @Test func loadedControlsTTLTagsAndStorage() async throws {
        let clock = ManualClock()
        let calls = Mutex(0)
        let peer = try CachePeer.alone(clock: clock)
        let pages = peer.cache("pages", key: String.self, value: String.self, codec: .utf8, options: .init(ttl: .seconds(600))) {
            (path: String, old: String?) -> Loaded<String> in
            calls.withLock { $0 += 1 }
            if path == "/gone" {
                return Loaded(nil, ttl: .seconds(30))
            }
            return Loaded(old ?? path, ttl: .seconds(10), tags: ["site", path], isStored: path != "/mine")
        }
        for _ in 0..<2 {
            #expect(try await pages.get("/a") == "/a")
        }
        for _ in 0..<2 {
            #expect(try await pages.get("/gone") == nil)
        }
        #expect(calls.withLock(\.self) == 2)
        clock.advance(by: .seconds(10))
        #expect(try await pages.get("/a") == "/a")
        try await pages.removeAll(tagged: "/a")
        #expect(try await pages.get("/a") == "/a")
        for _ in 0..<2 {
            #expect(try await pages.get("/mine") == "/mine")
        }
        #expect(calls.withLock(\.self) == 6)
        // A batch loader takes many keys in one call. Keys that it omits have no value.
        let names = peer.cache("names", key: Int.self, value: String.self, codec: .utf8, batch: 100) { keys in
            Dictionary(uniqueKeysWithValues: keys.filter { $0 < 20 }.map { ($0, Loaded("name \($0)")) })
        }
        #expect(try await names.getMany(18..<23) == [18: "name 18", 19: "name 19"])
    }

    @Test func updateAndTouchWorkFromEveryPeer() async throws {
        try await withPeers(2) { peers in
            let caches = peers.map { $0.cache("rows", key: Int.self, value: Row.self) }
            for round in 1...3 {
                for cache in caches {
                    let visits = try await cache.update(1, ttl: .seconds(60)) { row in
                        row = row ?? Row(text: "visited")
                        row?.visits += 1
                        return row?.visits
                    }
                    #expect(visits.map { ($0 + 1) / 2 } == round)
                }
            }
            #expect(try await caches[0].touch(1)?.visits == 6)
            try await caches[1].touch(1, ttl: .seconds(5))
            let last = try await caches[1].update(1) { row in
                defer { row = nil }
                return row
            }
            #expect(last == Row(text: "visited", visits: 6))
            #expect(try await caches[0].touch(1) == nil)
        }
    }

    @Test func keysOmitsValuesRemovedByTag() async throws {
        try await withPeers(2) { peers in
            let caches = peers.map { $0.cache("texts", key: Int.self, value: String.self) }
            for key in 0..<30 {
                try await caches[key % 2].set(key, "text", ttl: .seconds(60), tags: ["\(key % 3)", "all"])
            }
            try await caches[0].removeAll(tagged: "1")
            #expect(try await caches[1].getMany(0..<30).count == 20)
            var found: Set<Int> = []
            var cursor: Int? = 0
            while let from = cursor {
                let page = try await caches[1].keys(from: from)
                found.formUnion(page.keys)
                cursor = page.next
            }
            #expect(found == Set((0..<30).filter { $0 % 3 != 1 }))
            #expect(try await caches[0].keys().keys.allSatisfy(found.contains))
        }
    }
}
