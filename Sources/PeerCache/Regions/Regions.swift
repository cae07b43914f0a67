internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// What a peer tells other regions: the keys that were written to it as their owner, and what others wrote that died before they could tell it
/// (`Regions.md`).
final class Regions: Sendable {
    let links: [RegionLink]
    private let recent = Lock(RecentCopies())

    init(_ configuration: CachePeerConfiguration) {
        links = configuration.otherRegions.sorted { $0.key < $1.key }.map { RegionLink($0.key, $0.value, of: configuration) }
    }

    /// Until cancelled.
    func run() async {
        await withTaskGroup(of: Void.self) { group in
            for link in links { group.addTask { await link.run() } }
        }
    }

    /// Called every 100 ms.
    func tick(_ core: LocalPeer) {
        let isHeld = links.contains { !$0.isReached }
        recent.withLock { $0.tick(at: core.milliseconds, isHeld: isHeld) }
        for link in links { link.tick(core) }
    }

    // MARK: What changes

    /// Whether a key may have been written here without the other region knowing of it.
    func mayTell(of cache: UntypedCache, _ key: HashedKey) -> Bool {
        let held = HeldKey(key, of: cache)
        return recent.withLock { $0.hasMoved(key.slot) } || links.contains { $0.mayTell(of: held, hash: key.hash) }
    }

    /// Tells the other regions that a cache was emptied.
    /// - Parameter isAsked: An observer has asked all members. Only the owner of the first slot passes it on.
    func cleared(_ cache: UntypedCache, upTo stamp: Stamp, _ core: LocalPeer, isAsked: Bool = false) {
        guard cache.crossesRegions, !isAsked || core.table.routing.isOwned(0) else { return }
        for link in links { link.cleared(cache.index, upTo: stamp, core) }
    }

    /// Tells the other regions that tags were removed. `isAsked` is as in ``cleared(_:upTo:_:isAsked:)``.
    func removed(_ tags: [HashedTag], from cache: UntypedCache, upTo stamp: Stamp, _ core: LocalPeer, isAsked: Bool = false) {
        guard cache.crossesRegions, !isAsked || core.table.routing.isOwned(0) else { return }
        for link in links { link.removed(tags, from: cache, upTo: stamp, core) }
    }

    /// This peer got a copy of a write.
    func copied(_ hash: UInt64) { recent.withLock { $0.insert(BucketIndex(hash: hash)) } }

    /// A member that died may not have told what it wrote: whoever has copies of that does it. The next owner need not be one, as a peer that joined since
    /// has none; and a peer that dies while it leaves has lost its slots before.
    func ownersChanged(_ moved: [Slot], _ before: Placement, _ routing: Routing, _ core: LocalPeer) {
        let untold = recent.withLock { recent in
            for slot in moved { if let owner = before.owner(of: slot) { recent.moved(slot, from: owner) } }
            // To a peer that has just joined its slots were its own before: it knew of nobody.
            if before.members.count == 1, routing.placement.members.count > 1 {
                for slot in Slot.all where routing.placement.owner(of: slot) == core.me { recent.moved(slot, from: core.me) }
            }
            return recent.left { routing.view?.member($0)?.status == .dead }
        }
        for link in links { link.owe(untold, core) }
    }

    // MARK: Leaving

    /// What a peer that leaves has not been able to tell within a second, the others tell.
    func leave(_ core: LocalPeer) async {
        let deadline = ClusterClock.monotonicNanoseconds &+ 1_000_000_000
        while links.contains(where: { $0.isReached && !$0.untold.isEmpty }), ClusterClock.monotonicNanoseconds < deadline {
            guard (try? await ClusterClock.sleep(for: .milliseconds(20))) != nil else { return }
        }
        let copied = recent.withLock { $0.buckets }
        for link in links {
            var untold = link.untold
            if !link.isReached { untold.formUnion(copied) }
            if untold.isEmpty { continue }
            let name = Array(link.name.utf8), bytes = untold.bytes
            _ = await core.askMembers { id, milliseconds, frames in
                name.withUnsafeBytes { name in
                    bytes.withUnsafeBytes { bytes in
                        var request = WireRequest(kind: .owe, cache: name)
                        (request.id, request.deadlineMilliseconds, request.value) = (id, milliseconds, bytes)
                        frames.append(request)
                    }
                }
            }
        }
    }
}

extension UntypedCache {
    /// Other regions drop what is outdated here, and this one what is outdated there.
    var crossesRegions: Bool { options.acrossRegions != .nothing && votes == nil && failure == nil }

    /// Whether values follow to other regions.
    var spreadsValues: Bool { options.acrossRegions == .values && crossesRegions }

    /// What a write of this peer has left, if it is still the latest.
    func written(by change: ChangeLedger.Change) -> Content? {
        let key = HashedKey(bytes: change.key.bytes, hash: change.hash)
        guard peer.table.routing.isOwned(key.hash), let found = held(key), found.stamp <= change.stamp,
            found.bytes.readableBytes <= WireLimits.chunkBytes
        else { return nil }
        return .value(found.bytes, ttl: found.ttlMilliseconds.map(Duration.init(milliseconds:)), isFill: false, tags: found.tags)
    }
}
