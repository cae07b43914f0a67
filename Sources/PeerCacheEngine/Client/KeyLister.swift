/// Lists a cache's keys page by page. Every member lists its own keys in bucket order, but the members may stop at different buckets. A
/// page ends at the earliest stopping point, because the merged list is incomplete after that point.
package final class KeyLister: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let store: ByteStore
    private let replicator: Replicator
    private let votes: (any Votes)?
    private let entries: CacheEntries
    private let consistency: any Consistency

    init(
        cluster: Cluster,
        cache: CacheDescriptor,
        store: ByteStore,
        replicator: Replicator,
        votes: (any Votes)?,
        entries: CacheEntries,
        consistency: any Consistency
    ) {
        self.cluster = cluster
        self.cache = cache
        self.store = store
        self.replicator = replicator
        self.votes = votes
        self.entries = entries
        self.consistency = consistency
    }

    /// - Parameter cursor: The index of the first bucket to list. A bucket index has the same meaning on all peers.
    /// - Returns: A page of keys, and the cursor for the next page, or `nil` if this is the last one.
    package func keys(from cursor: Int) async throws -> (keys: [[UInt8]], next: Int?) {
        let cursor = max(0, cursor)
        guard cursor < BucketIndex.count else {
            return ([], nil)
        }
        let deadline = cluster.makeDeadline()
        while true {
            let routing = cluster.routing
            if let page = try await page(from: cursor, routing, deadline) {
                return page
            }
            try Task.checkCancellation()
            guard ClusterClock.monotonicNanoseconds < deadline.nanoseconds else {
                throw EngineError(
                    .peerUnreachable,
                    "Cache \"\(cache.name)\": a member is not responding, or the member lists have not converged yet."
                )
            }
            // Wait briefly. An unresponsive member will soon be declared dead, and news of a new member will soon reach the others.
            _ = await cluster.table.waitForChange(of: routing.digest, deadlineNanoseconds: ClusterClock.monotonicNanoseconds &+ 20_000_000)
        }
    }

    /// Lists one page under the given routing, or returns `nil` if too few members responded.
    private func page(from cursor: Int, _ routing: Routing, _ deadline: Deadline) async throws -> (keys: [[UInt8]], next: Int?)? {
        // In strict caches no single peer knows all keys of a slot.
        let first = WireListing(next: cursor, slots: cache.quorumSizes == nil ? SlotSet() : SlotSet(Slot.all))
        guard
            let listings = try await queryMembers(
                first,
                routing,
                deadline,
                maxUnresponsive: cache.quorumSizes.map { $0.copies - $0.readFrom } ?? 0
            )
        else { return nil }
        var page = Page(cursor)
        for listing in listings {
            page.add(listing, cache.secret)
        }
        let incomplete = page.incompleteSlots
        if !incomplete.isEmpty {
            // Some slots are being transferred, so one pass could miss a moving key. Two passes are enough. The old replica keeps a slot
            // until the transfer is complete, so if the first pass misses a key, the second pass finds it on the new replica.
            for _ in 0..<2 {
                let query = WireListing(next: cursor, slots: incomplete)
                guard let nextPass = try await queryMembers(query, routing, deadline, maxUnresponsive: 0) else { return nil }
                for listing in nextPass {
                    page.add(listing, cache.secret, counts: false)
                }
            }
        }
        let next = page.next
        let end = next < BucketIndex.count ? next : nil
        var keys: [[UInt8]] = []
        var unverified: [HashedKey] = []
        for (key, tally) in page.keys where BucketIndex(hash: tally.hash).index < next {
            // If only a few voters listed the key, they may all have missed its removal. A quorum read checks that the key still exists.
            if let sizes = cache.quorumSizes, tally.count <= sizes.copies - sizes.ackedBy {
                unverified.append(HashedKey(bytes: key, hash: tally.hash))
            } else {
                keys.append(key)
            }
        }
        if !unverified.isEmpty {
            let candidates = unverified
            let results = try await ConcurrentLoads(of: cache).run(count: candidates.count) {
                try await self.consistency.readCached(candidates[$0]) != nil
            }
            for (position, isCached) in results where isCached {
                keys.append(candidates[position].bytes)
            }
        }
        return (keys, end)
    }

    /// Merges the listings that the members return.
    private struct Page {
        private let first: Int
        private(set) var next = BucketIndex.count
        private(set) var incompleteSlots = SlotSet()
        /// The listed keys, each with the number of members that listed it.
        private(set) var keys: [[UInt8]: (hash: UInt64, count: Int)] = [:]

        init(_ first: Int) {
            self.first = first
        }

        mutating func add(_ listing: WireListing, _ secret: HashSecret, counts: Bool = true) {
            // Advance by at least one bucket, so that a member that makes no progress cannot cause an endless loop.
            next = min(next, max(first + 1, listing.next))
            incompleteSlots.formUnion(listing.slots)
            listing.keys.withUnsafeBytes { bytes in
                guard let listed = WireKeys(bytes, countMax: .max) else { return }
                for key in listed {
                    keys[Array(key), default: (secret.hash(key), 0)].count += counts ? 1 : 0
                }
            }
        }
    }

    /// Queries all present members, including this peer. A member fails if it does not respond or has a different placement. Returns `nil`
    /// if more than `maxUnresponsive` members fail.
    private func queryMembers(
        _ query: WireListing,
        _ routing: Routing,
        _ deadline: Deadline,
        maxUnresponsive: Int
    ) async throws
        -> [WireListing]?
    {
        let value = query.bytes
        return try await withThrowingTaskGroup(of: WireListing?.self) { group in
            for member in routing.reachableMembers {
                group.addTask { try await self.queryMembers(member, value, routing.digest, deadline) }
            }
            var listings: [WireListing] = []
            var unresponsiveCount = 0
            if !cluster.isObserver {
                if let own = listing(query, placement: routing.digest) {
                    listings.append(own)
                } else {
                    unresponsiveCount += 1
                }
            }
            for try await result in group {
                if let result {
                    listings.append(result)
                } else {
                    unresponsiveCount += 1
                }
            }
            return unresponsiveCount > maxUnresponsive || listings.isEmpty ? nil : listings
        }
    }

    private func queryMembers(_ member: PeerID, _ value: [UInt8], _ placement: UInt64, _ deadline: Deadline) async throws -> WireListing? {
        let response = await cluster.call(
            member,
            cache.message(.listKeys(placement: placement), body: value),
            timeout: RequestTimeout(deadline)
        )
        switch response {
        case .body(let body):
            return body.withUnsafeReadableBytes { try? WireListing($0) }
        case .noLoader:
            return WireListing(next: BucketIndex.count)  // The member does not know the cache, so it has stored nothing.
        case .rejected(.unsupported), .rejected(.incompatible), .unanswered(.cancelled), .unanswered(.overloaded):
            throw cache.error(of: response, from: member)
        default:
            return nil
        }
    }

    /// Lists the keys in the local store, or returns `nil` if this peer has a different placement.
    func listing(_ query: WireListing, placement: UInt64) -> WireListing? {
        let routing = cluster.routing
        guard routing.digest == placement else { return nil }
        let copies = cache.quorumSizes?.copies ?? 1
        let incomplete = Slot.all.filter { slot in
            guard routing.isReplica(slot, copies: copies) else { return false }
            return votes.map { !$0.contains(slot, placement: placement) } ?? (replicator.availability(of: slot) != .owner)
        }
        let listing = store.keys(
            of: cache.index,
            from: query.next,
            now: entries.freshnessCutoff(at: cluster.clock.tick()),
            isWanted: { slot in query.slots.isEmpty ? routing.isReplica(slot, copies: 1) : query.slots.contains(slot) },
            incomplete: SlotSet(incomplete)
        )
        return cluster.routing.digest == placement ? listing : nil
    }

    /// Serves a listing request off the event loop, because it may scan thousands of buckets. This peer must have the same placement as the
    /// caller. Otherwise, two peers could each think that the other owns a slot, and neither would list the slot's keys.
    func serve(_ request: CacheRequest, under placement: UInt64) {
        let reply = request.reply
        guard let query = try? WireListing(request.message.body) else {
            reply.reject(.malformed)
            return
        }
        request.callers.offload(reply.connection) { [self] in
            if let listing = listing(query, placement: placement) {
                reply.send(.body(ByteBuffer(bytes: listing.bytes)))
            } else {
                reply.send(cluster.notOwner)
            }
        }
    }
}
