import PeerCache

/// Several cached lists are built from each row, and the application invalidates them by the row's tag, or clears the cache.
struct TaggedValues: Workload {
    private static let listsPerRow = 2

    private let copies: Int
    private let recorder: Recorder
    private let rows: VersionLedger

    init(copies: Int, _ recorder: Recorder) {
        self.copies = copies
        self.recorder = recorder
        rows = VersionLedger(recorder)
    }

    private var keys: KeyWindow { KeyWindow(recorder) }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let lists = peer.cache("lists", key: Int.self, value: Int.self, codec: .json, options: .reloadable(copies: copies)) { list, _ in
            let row = list / Self.listsPerRow
            return Loaded(try await rows.query(row), tags: ["row:\(row)"])
        }
        rows.add(instance, probe: CacheProbe(caches: [lists.name], on: peer)) { row in await readList(of: row, lists, on: instance) }
        var client = Client {
            if recorder.oneIn(10) {
                await change(keys.keyToChange(), lists, on: instance)
            } else {
                await readList(of: keys.keyToRead(), lists, on: instance)
            }
        }
        client.makeCallWhileSeparated = { await change(keys.keyToChange(), lists, on: instance) }
        client.readWhileMerging = { await readList(of: keys.keyToRead(), lists, on: instance) }
        client.readAll = {
            for row in keys.usedKeys {
                await readList(of: row, lists, on: instance)
            }
        }
        return client
    }

    private func change(_ row: Int, _ lists: Cache<Int, Int>, on instance: Instance) async {
        if recorder.oneIn(30) {
            await rows.change(row, .init("lists.invalidateAll", .bestEffort), on: instance) { _ in await lists.invalidateAll() }
        } else if recorder.oneIn(4) {
            await rows.change(row, .init("lists.invalidateTagConfirmed", .confirmedInvalidation), on: instance) { _ in
                try await lists.invalidateConfirmed(tagged: "row:\(row)")
            }
        } else {
            await rows.change(row, .init("lists.invalidateTag", .bestEffort), on: instance) { _ in
                await lists.invalidate(tagged: "row:\(row)")
            }
        }
    }

    private func readList(of row: Int, _ lists: Cache<Int, Int>, on instance: Instance) async {
        let list = row * Self.listsPerRow + recorder.number(in: 0..<Self.listsPerRow)
        await rows.read(row, .init("lists.get", .load), on: instance) { try await lists.get(list) }
    }

    func violations(in history: History) -> [String] {
        var freshness = Freshness(.primaryBackup)
        freshness.writerSeesChange = true
        freshness.changesReachEveryPeer = true
        return rows.violations(of: freshness, in: history)
    }
}
