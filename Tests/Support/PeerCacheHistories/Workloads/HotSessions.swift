import PeerCache

/// Sessions that are read constantly and never written again. Their replicas must keep them in a full store.
struct HotSessions: Workload {
    private static let keys = Array(0..<8)

    private let sessions: VersionLedger

    init(_ recorder: Recorder) {
        sessions = VersionLedger(recorder)
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let cache = peer.cache("hot-sessions", key: Int.self, value: Int.self, options: .cacheOnly())
        var client = Client {
            await sessions.read(Self.keys, .init("hot-sessions.getMany", .read), on: instance) { try await cache.getMany(Self.keys) }
        }
        client.readAll = client.makeCall
        client.prepare = {
            for key in Self.keys {
                await sessions.change(key, .init("hot-sessions.set", .write), on: instance) { version in try await cache.set(key, version) }
            }
        }
        return client
    }

    func violations(in history: History) -> [String] {
        var freshness = Freshness(.primaryBackup)
        freshness.durability = .onceAcknowledged
        return sessions.violations(of: freshness, in: history)
    }
}
