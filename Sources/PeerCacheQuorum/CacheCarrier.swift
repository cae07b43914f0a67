package import PeerCacheEngine

/// Makes this peer *carry* the strict caches whose names it knows with other quorum sizes, or as primary-backup caches
/// (`protocol.md, "Peers with other options"`).
///
/// This peer refuses the reads and writes of such a cache, but later voters still fetch their slots from it. It must therefore keep the
/// entries that it has fetched from earlier voters. They are stored apart from its own cache, whose replication would drop them.
package final class CacheCarrier: Plugin {
    /// Creates the cache that is carried beside a local cache. Returns `nil` if the store has no room for another cache.
    package typealias MakeCache = @Sendable (_ local: UntypedCache, QuorumSupport) -> UntypedCache?

    /// A strict cache that another member has registered.
    private struct Declaration: Hashable {
        let name: String
        let sizes: QuorumSizes
        let fingerprint: UInt32

        func matches(_ cache: UntypedCache) -> Bool {
            name == cache.name && sizes == cache.descriptor.quorumSizes
        }
    }

    /// A declaration is sent as a quorum read under this placement, on which no peer votes.
    private static let declarationPlacement: UInt64 = 0
    /// A peer cannot register more caches than this.
    private static let declarationsMax = 4_096

    private let cluster: Cluster
    private let caches: CacheRegistry
    private let declarers = Lock<[Declaration: Set<PeerID>]>([:])
    private let makeCache: MakeCache

    package init(cluster: Cluster, caches: CacheRegistry, makeCache: @escaping MakeCache) {
        self.cluster = cluster
        self.caches = caches
        self.makeCache = makeCache
    }

    package func handle(_ event: PluginEvent) {
        switch event {
        case .connectionOpened(let connection):
            for cache in caches.all {
                declare(cache.descriptor, to: connection)
            }
        case .cacheAdded(let cache):
            for connection in cluster.directory.all() {
                declare(cache.descriptor, to: connection)
            }
            let declarations = declarers.withLock { declarers in
                declarers.keys.filter { $0.name == cache.name }
            }
            for declaration in declarations.sorted(by: { $0.sizes < $1.sizes }) {
                carryIfNeeded(declaration)
            }
        case .didChangePlacement(let routing, _, _):
            evictAbandonedCaches(under: routing)
        default:
            break
        }
    }

    private func declare(_ cache: CacheDescriptor, to connection: PeerConnection) {
        guard let sizes = cache.quorumSizes, !cache.types.isHosted, !cluster.isObserver, connection.role == .peer else { return }
        connection.post(cache.message(.quorumRead(sizes, placement: Self.declarationPlacement, value: .none)))
    }

    package func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .quorumRead(let sizes?, let placement, _) = message.request, placement == Self.declarationPlacement else { return false }
        let name = String(decoding: message.cache, as: UTF8.self)
        let declaration = Declaration(name: name, sizes: sizes, fingerprint: message.fingerprint)
        let member = message.reply.connection.peer
        let isRecorded = declarers.withLock { declarers -> Bool in
            guard declarers[declaration] != nil || declarers.count < Self.declarationsMax else { return false }
            declarers[declaration, default: []].insert(member)
            return true
        }
        if isRecorded {
            carryIfNeeded(declaration)
        }
        message.reply.reject(.abstained)
        return true
    }

    private func carryIfNeeded(_ declaration: Declaration) {
        guard let local = caches[declaration.name], local.descriptor.failure == nil else { return }
        guard local.descriptor.quorumSizes != declaration.sizes else { return }
        guard caches.carriedCache(named: local.name, with: declaration.sizes) == nil else { return }
        // With other types, this peer cannot tell whether the entries are ordered by source versions.
        guard local.descriptor.typeFingerprint == declaration.fingerprint else { return }

        // A carried cache never votes, so its table stays empty.
        let support = QuorumSupport(votes: VoteTable(declaration.sizes))
        if let carried = makeCache(local, support) {
            caches.carry(carried)
        }
        cluster.logger.warning(
            "Cache is strict on another peer, with other `copies`, `readFrom` or `ackedBy`; use the same options or a new name",
            metadata: [LogKey.cache.rawValue: "\(local.name)"]
        )
    }

    // MARK: Abandoned caches

    /// Evicts a carried cache once its last declarer has gone. Nothing updates its values any more, so a rollback must not find them.
    private func evictAbandonedCaches(under routing: Routing) {
        let carried = caches.carried
        let abandoned = declarers.withLock { declarers -> [UntypedCache] in
            let declaredBefore = carried.filter { cache in declarers.keys.contains { $0.matches(cache) } }
            for (declaration, members) in declarers {
                let remaining = members.filter { mayBeRunning($0, under: routing) }
                declarers[declaration] = remaining.isEmpty ? nil : remaining
            }
            return declaredBefore.filter { cache in !declarers.keys.contains { $0.matches(cache) } }
        }
        for cache in abandoned {
            Self.evictEntries(of: cache, in: cluster)
        }
    }

    /// A dead member may only be cut off, and a new member's declarations arrive before its record.
    private func mayBeRunning(_ id: PeerID, under routing: Routing) -> Bool {
        guard let member = routing.view?.member(id) else {
            return cluster.directory.connection(to: id) != nil
        }
        return member.status != .left
    }

    /// Evicts a cache's current entries. The scan runs in a task, because writes wait while the placement changes.
    package static func evictEntries(of cache: UntypedCache, in cluster: Cluster) {
        let stamp = cluster.makeStamp(above: .zero)
        let task = cluster.tasks.start { Self.dropEntries(of: cache, below: stamp, in: cluster) }
        if task == nil {
            dropEntries(of: cache, below: stamp, in: cluster)
        }
    }

    /// Leaves watermarks, so that no older value can take an entry's place. This takes O(entries in the store).
    private static func dropEntries(of cache: UntypedCache, below stamp: Stamp, in cluster: Cluster) {
        let store = cache.entries.store
        let now = cluster.clock.tick()
        for slot in Slot.all where !store.isEmpty(slot) {
            for bucket in BucketIndex.all(of: slot) {
                store.dropStaleEntries(bucket, now: now, below: { $0 == cache.index ? stamp : .zero })
            }
        }
    }
}
