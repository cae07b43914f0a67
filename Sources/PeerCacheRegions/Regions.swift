// PeerCacheRegions tells the clusters of other regions what is written in this one (`Regions.md`). ``Regions`` sends, through one
// ``RegionLink`` for each region, and ``RegionServer`` receives.

package import PeerCacheEngine

/// What a peer tells other regions: the keys that were written to it as their owner, and what others wrote that died before they could tell it
/// (`Regions.md`).
package final class Regions: Plugin, WriteObserver {
    package let links: [RegionLink]
    private let recent = Lock(RecentCopies())

    private let cluster: Cluster

    package init(_ links: [RegionLink], cluster: Cluster) { (self.links, self.cluster) = (links, cluster) }

    package func handle(_ event: PluginEvent) {
        if case .tick = event { tick() }
        if case .didPlace(let routing, let before, let moved) = event { ownersChanged(moved, before, routing) }
    }

    /// Until cancelled.
    package func run() async {
        await withTaskGroup(of: Void.self) { group in
            for link in links { group.addTask { await link.run() } }
        }
    }

    /// Called every 100 ms.
    package func tick() {
        let isHeld = links.contains { !$0.isReached }
        recent.withLock { $0.tick(at: Int64(clamping: cluster.milliseconds), isHeld: isHeld) }
        for link in links { link.tick() }
    }

    // MARK: What changes

    /// Whether a key may have been written here without the other region knowing of it.
    func mayTell(of cache: UntypedCache, _ key: HashedKey) -> Bool {
        let held = HeldKey(key, of: cache)
        return recent.withLock { $0.hasMoved(key.slot) } || links.contains { $0.mayTell(of: held, hash: key.hash) }
    }

    /// An update of the stored value, such as a counter's, stays in its region unless values are sent to the others.
    package func observes(_ write: KeyOwner.Write, in cache: UntypedCache) -> Bool {
        crossesRegions(cache) && !write.isFromRegion
            && (write.look?.isOverwrite ?? true || write.content.isRemoval || cache.options.sendsValuesToRegions)
    }

    package func began(_ key: HeldKey, hash: UInt64, _ stamp: Stamp) { for link in links { link.began(key, hash: hash, stamp) } }

    package func stored(_ key: HeldKey) { for link in links { link.stored(key) } }

    package func replicated(_ hash: UInt64) { recent.withLock { $0.insert(BucketIndex(hash: hash)) } }

    package func removed(tags: [HashedTag]?, from cache: UntypedCache, upTo stamp: Stamp, isRelayed: Bool) {
        // Every member hears of an observer's removal, so only the owner of the first slot passes it on.
        guard crossesRegions(cache), !isRelayed || cluster.routing.isOwned(0) else { return }
        for link in links {
            if let tags { link.removed(tags, from: cache, upTo: stamp) } else { link.cleared(cache.index, upTo: stamp) }
        }
    }

    /// A member that died may not have told what it wrote: whoever has copies of that does it. The next owner need not be one, as a peer that joined since
    /// has none; and a peer that dies while it leaves has lost its slots before.
    func ownersChanged(_ moved: [Slot], _ before: Placement, _ routing: Routing) {
        let untold = recent.withLock { recent in
            for slot in moved { if let owner = before.owner(of: slot) { recent.moved(slot, from: owner) } }
            // To a peer that has just joined its slots were its own before: it knew of nobody.
            if before.members.count == 1, routing.placement.members.count > 1 {
                for slot in Slot.all where routing.placement.owner(of: slot) == cluster.me { recent.moved(slot, from: cluster.me) }
            }
            return recent.left { routing.view?.member($0)?.status == .dead }
        }
        for link in links { link.owe(untold) }
    }

    // MARK: Leaving

    /// What a peer that leaves has not been able to tell within a second, the others tell.
    package func drain() async {
        let deadline = ClusterClock.monotonicNanoseconds &+ 1_000_000_000
        while links.contains(where: { $0.isReached && !$0.untold.isEmpty }), ClusterClock.monotonicNanoseconds < deadline {
            guard (try? await ClusterClock.sleep(for: .milliseconds(20))) != nil else { return }
        }
        let copied = recent.withLock { $0.buckets }
        for link in links {
            var untold = link.untold
            if !link.isReached { untold.formUnion(copied) }
            if untold.isEmpty { continue }
            _ = await cluster.askMembers(Message(.owe, cache: Array(link.name.utf8), body: untold.bytes))
        }
    }
}

/// Whether a cache exchanges invalidations with other regions.
package func crossesRegions(_ cache: UntypedCache) -> Bool {
    cache.options.sendsRemovalsToRegions && cache.votes == nil && cache.failure == nil
}
