// PeerCacheRegions propagates this region's writes to the clusters of other regions, as invalidations or as values (`regions.md`).
// ``Regions`` observes the writes and sends them through one ``RegionLink`` for each region.
// ``RegionServer`` applies the requests that arrive from other regions.

package import PeerCacheEngine

/// The plug-in that sends invalidations to other regions (`regions.md`). Normally, a key's owner sends the invalidation for each write. The
/// plug-in also tracks the writes that this peer receives as a replica. If their owner dies, this peer sends the invalidations instead.
package final class Regions: Plugin, WriteObserver {
    /// How often ``drain(until:)`` checks whether the other regions have acknowledged everything.
    private static let drainPollInterval = Duration.milliseconds(20)
    /// A key hash that belongs to the first slot. The top bits of a hash select its slot.
    private static let hashInFirstSlot: UInt64 = 0

    package let links: [RegionLink]
    /// The buckets in which this peer has recently received writes as a replica.
    private let recent = Lock(RecentReplicatedWrites())

    private let cluster: Cluster
    private let caches: CacheRegistry

    package init(_ links: [RegionLink], cluster: Cluster, caches: CacheRegistry) {
        self.links = links
        self.cluster = cluster
        self.caches = caches
    }

    package func handle(_ event: PluginEvent) {
        switch event {
        case .tick:
            tick()
        case .didChangePlacement(let routing, let before, let moved):
            ownersChanged(of: moved, from: before, to: routing)
        default:
            break
        }
    }

    package func run() async {
        await withTaskGroup(of: Void.self) { group in
            for link in links {
                group.addTask { await link.run() }
            }
        }
    }

    /// Called every 100 ms.
    package func tick() {
        let hasOutage = links.contains { !$0.isReachable }
        recent.withLock { $0.tick(at: cluster.time, keepsRecords: hasOutage) }
        for link in links {
            link.tick()
        }
    }

    // MARK: Observing changes

    /// Returns whether the key may have a local write that another region has not acknowledged yet.
    func hasUnsentWrite(of cache: CacheDescriptor, _ key: HashedKey) -> Bool {
        let ownedKey = OwnedKey(key, of: cache)
        if recent.withLock({ $0.hasMoved(key.slot) }) {
            return true
        }
        return links.contains { $0.hasUnsentWrite(of: ownedKey, hash: key.hash) }
    }

    /// Returns whether to send a write to other regions. A value computed by `update` is sent only with `acrossRegions: .values`.
    package func observes(_ write: KeyOwner.Write, in cache: CacheDescriptor) -> Bool {
        guard crossesRegions(cache), !write.staysInRegion else { return false }
        let isOverwrite = write.versionedValue?.isOverwrite ?? true
        return isOverwrite || write.content.isRemoval || cache.options.sendsValuesToRegions
    }

    package func willStore(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp, isRemoval _: Bool) {
        for link in links {
            link.willStore(key, hash: hash, stamp)
        }
    }

    package func stored(_ key: OwnedKey) {
        for link in links {
            link.stored(key)
        }
    }

    package func replicated(_ hash: UInt64) {
        recent.withLock { $0.insert(BucketIndex(hash: hash)) }
    }

    package func removed(_ entries: RemovedEntries, from cache: CacheDescriptor, upTo stamp: Stamp, isRelayed: Bool) {
        guard crossesRegions(cache) else { return }
        // The other regions apply the removal of this process's own version to all of theirs. A hosted version is otherwise emptied only
        // because it is new here.
        if cache.isVersion, cache.types.isHosted, !isRelayed, hasOwnVersion(of: cache) {
            return
        }
        // An observer sends its removals to every member. To avoid duplicates, only the owner of the first slot forwards them.
        if isRelayed, !cluster.routing.isOwned(Self.hashInFirstSlot) {
            return
        }

        for link in links {
            switch entries {
            case .tagged(let tags):
                link.removed(tags, from: cache, upTo: stamp)
            case .all:
                link.cleared(cache.index, upTo: stamp)
            }
        }
    }

    private func hasOwnVersion(of cache: CacheDescriptor) -> Bool {
        caches.versions(of: cache.baseName).contains { !$0.descriptor.types.isHosted }
    }

    /// Invalidates the buckets that a dead owner recently wrote, because the owner may have died before notifying the other regions. Every
    /// replica does this, because the new owner may have joined too recently to have seen those writes.
    ///
    /// This method also records the previous owner of each slot that moves. Suppose that an owner hands off its slots and then dies. Its
    /// death moves no slots. Without the record, this peer would invalidate nothing, and the other regions could keep stale values.
    func ownersChanged(of moved: [Slot], from before: Placement, to routing: Routing) {
        let pending = recent.withLock { recent in
            for slot in moved {
                if let owner = before.owner(of: slot) {
                    recent.moved(slot, from: owner)
                }
            }
            // A peer that has just joined was alone before, so it does not know the previous owners. Treat all of its slots as moved.
            if before.members.count <= 1, routing.placement.members.count > 1 {
                for slot in routing.placement.slots(ownedBy: cluster.me) {
                    recent.moved(slot, from: cluster.me)
                }
            }
            return recent.takeBucketsOfDepartedOwners { routing.view?.member($0)?.status == .dead }
        }
        for link in links {
            link.markDirty(pending)
        }
    }

    // MARK: Leaving

    /// Waits for pending invalidations to be acknowledged, and then hands off the rest to the other members.
    package func drain(until deadline: MonotonicTime) async {
        let isLastMember = cluster.routing.placement.isEmpty
        let waitEnd = isLastMember ? deadline : ClusterClock.monotonicNow + Self.drainTimeout
        while isAwaitingReachableRegion, ClusterClock.monotonicNow < waitEnd {
            do {
                try await ClusterClock.sleep(for: Self.drainPollInterval)
            } catch {
                // The task was cancelled, so the peer stops without the handoff.
                return
            }
        }
        await handOffUnacknowledged()
    }

    private var isAwaitingReachableRegion: Bool {
        links.contains { $0.isReachable && !$0.unacknowledged.isEmpty }
    }

    /// Asks the other members to invalidate the buckets that a region has not acknowledged. An unreachable region may also have missed the
    /// writes that this peer received as a replica, so their buckets are included.
    private func handOffUnacknowledged() async {
        let replicatedBuckets = recent.withLock { $0.buckets }
        for link in links {
            var pending = link.unacknowledged
            if !link.isReachable {
                pending.formUnion(replicatedBuckets)
            }
            if pending.isEmpty {
                continue
            }
            // This request carries the region's name in place of a cache's name.
            let message = Message(.handOffDirtyBuckets, cache: Array(link.name.utf8), body: pending.bytes)
            _ = await cluster.broadcast(message)
        }
    }
}

/// Returns whether a cache's changes are sent to other regions, and whether it accepts theirs.
package func crossesRegions(_ cache: CacheDescriptor) -> Bool {
    cache.options.sendsRemovalsToRegions && !cache.isStrict && cache.failure == nil
}
