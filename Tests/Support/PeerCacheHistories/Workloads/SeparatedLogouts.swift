import PeerCache
import PeerCacheCore

/// While an instance is separated, each side logs out the sessions that the other side keeps touching. No logout may be undone.
final class SeparatedLogouts: Workload {
    private static let removedByEstablishedSide = Array(0..<12) + [clearedByEstablishedSide]
    private static let removedByYoungerSide = Array(12..<24) + [clearedByYoungerSide]
    private static let keys = 0..<26
    /// Each of these keys is alone in its cache, which one side clears.
    private static let clearedByEstablishedSide = 24
    private static let clearedByYoungerSide = 25
    private static let removedByTag = 12..<16
    /// These keys get a new value after their removal. It may survive the merge, but the removed value may not.
    private static let writtenAgain = 16..<20

    private struct State {
        /// The first acknowledged logout of each key.
        var logouts: [Int: Recorder.CallIndex] = [:]
        /// The reads that found a session.
        var hits: [Recorder.CallIndex] = []
    }

    private let recorder: Recorder
    private let state = Lock(State())

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let caches = Self.keys.map { key in
            let name = Self.isCleared(key) ? "logins-\(key)" : "logins"
            return peer.cache(name, key: Int.self, value: Int.self, options: .sessions(ttl: .hours(1)))
        }
        var client = Client { [self] in
            if isOnEstablishedSide(instance) {
                await makeCall(caches, removing: Self.removedByEstablishedSide, on: instance)
            } else if isAfterMerge {
                await readRandomKey(caches, on: instance)
            }
        }
        client.makeCallWhileSeparated = { [self] in await makeCall(caches, removing: Self.removedByYoungerSide, on: instance) }
        client.readWhileMerging = { [self] in await readRandomKey(caches, on: instance) }
        client.prepare = { [self] in
            for key in Self.keys {
                let call = recorder.beginCall(.init("logins.set", .write), key: key, on: instance)
                await recorder.run(call) { try await caches[key].set(key, key, tags: ["user-\(key)"]) }
            }
        }
        client.readAll = { [self] in
            for key in Self.keys {
                await read(key, caches[key], on: instance)
            }
        }
        return client
    }

    private static func isCleared(_ key: Int) -> Bool {
        key == clearedByEstablishedSide || key == clearedByYoungerSide
    }

    private func isOnEstablishedSide(_ instance: Instance) -> Bool {
        guard let episode = recorder.history.episodes.last else { return false }
        return episode.kind.separatesVictim && episode.repairedAt == .never && !episode.victims.contains(instance.number)
    }

    private var isAfterMerge: Bool {
        guard let episode = recorder.history.episodes.last else { return false }
        return episode.kind.separatesVictim && episode.repairedAt != .never
    }

    private func makeCall(_ caches: [Cache<Int, Int>], removing removedKeys: [Int], on instance: Instance) async {
        let key = recorder.number(in: Self.keys)
        let cache = caches[key]
        if removedKeys.contains(key) {
            await logOut(key, cache, on: instance)
        } else {
            let call = recorder.beginCall(.init("logins.touch", .write), key: key, on: instance)
            await recorder.run(call) { try await cache.touch(key) != nil }
        }
    }

    /// Each key is removed only once, because a repetition would hide a logout that the merge has undone.
    private func logOut(_ key: Int, _ cache: Cache<Int, Int>, on instance: Instance) async {
        guard state.withLock({ $0.logouts[key] == nil }) else { return }
        let call = recorder.beginCall(.init("logins.remove", .write), key: key, on: instance)
        await recorder.run(call) {
            if Self.isCleared(key) {
                try await cache.removeAll()
            } else if Self.removedByTag.contains(key) {
                try await cache.removeAll(tagged: "user-\(key)")
            } else {
                try await cache.remove(key)
            }
            self.state.withLock { $0.logouts[key] = call }
        }
        guard Self.writtenAgain.contains(key) else { return }
        let login = recorder.beginCall(.init("logins.set", .write), key: key, on: instance)
        await recorder.run(login) { try await cache.set(key, -key) }
    }

    private func readRandomKey(_ caches: [Cache<Int, Int>], on instance: Instance) async {
        let key = recorder.number(in: Self.keys)
        await read(key, caches[key], on: instance)
    }

    private func read(_ key: Int, _ cache: Cache<Int, Int>, on instance: Instance) async {
        let call = recorder.beginCall(.init("logins.get", .read), key: key, on: instance)
        let isFound = await recorder.run(call) { try await cache.get(key) == key }
        if isFound == true {
            state.withLock { $0.hits.append(call) }
        }
    }

    /// Until the merge has settled, a read can reach an owner that has not heard from the other side (guarantees.md, "Known limits").
    private static func binds(_ logout: Call, _ read: Call, in history: History) -> Bool {
        guard logout.end < read.start else { return false }
        return !history.faults.contains { fault in
            fault.kind.separatesVictim && fault.overlaps(logout) && fault.overlaps(read)
        }
    }

    func violations(in history: History) -> [String] {
        let state = state.withLock { $0 }
        return state.hits.compactMap { hit -> String? in
            let read = history.calls[hit]
            guard let logout = state.logouts[read.key] else { return nil }
            guard Self.binds(history.calls[logout], read, in: history) else { return nil }
            return "A merge undid a logout: \(history.calls[logout]). The session was read afterwards: \(read)"
        }
    }
}
