/// Lists a cache's keys page by page. Every member lists its own keys in bucket order, but the members may stop at different buckets. A
/// page ends at the earliest stopping point, because the merged list is incomplete after that point.
package final class KeyLister: Sendable {
    /// A pass can miss a key whose slot is being transferred, but two passes are enough. The old replica keeps a slot until the transfer is
    /// complete, so if the first pass misses a key, the second pass finds it on the new replica.
    private static let passesOverMovingSlots = 2

    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let listingServer: ListingServer
    private let consistency: any Consistency

    init(local: LocalLayer, owner: OwnerLayer, client: ClientLayer) {
        cluster = local.cluster
        cache = local.descriptor
        listingServer = owner.listingServer
        consistency = client.consistency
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
            guard ClusterClock.monotonicNow < deadline.time else {
                throw EngineError(
                    .peerUnreachable,
                    "Cache \"\(cache.name)\": a member is not responding, or the member lists have not converged yet."
                )
            }
            let retryAt = ClusterClock.monotonicNow + CallerOperation.convergenceDelay
            _ = await cluster.table.waitForChange(of: routing.digest, deadline: retryAt)
        }
    }

    /// Lists one page under the given routing, or returns `nil` if too few members responded.
    private func page(from cursor: Int, _ routing: Routing, _ deadline: Deadline) async throws -> (keys: [[UInt8]], next: Int?)? {
        var slots = SlotSet()
        var unresponsiveMax = 0
        if let sizes = cache.quorumSizes {
            // In strict caches no single peer knows all keys of a slot.
            slots = SlotSet(Slot.all)
            unresponsiveMax = sizes.copies - sizes.readFrom
        }
        let query = WireListing(next: cursor, slots: slots)
        guard let listings = try await queryMembers(query, routing, deadline, unresponsiveMax: unresponsiveMax) else { return nil }
        var page = Page(firstBucket: cursor, secret: cache.secret)
        for listing in listings {
            page.add(listing, votes: 1)
        }

        if !page.incompleteSlots.isEmpty {
            let query = WireListing(next: cursor, slots: page.incompleteSlots)
            for _ in 0..<Self.passesOverMovingSlots {
                guard let listings = try await queryMembers(query, routing, deadline, unresponsiveMax: 0) else { return nil }
                for listing in listings {
                    page.add(listing, votes: 0)
                }
            }
        }

        let keys = try await existingKeys(in: page)
        let isLastPage = page.endBucket >= BucketIndex.count
        return (keys, isLastPage ? nil : page.endBucket)
    }

    /// Returns the listed keys before the page's end, except those that a quorum has removed.
    private func existingKeys(in page: Page) async throws -> [[UInt8]] {
        var keys: [[UInt8]] = []
        var unverified: [HashedKey] = []
        for (key, tally) in page.keys where BucketIndex(hash: tally.hash).index < page.endBucket {
            // If only a few voters listed the key, they may all have missed its removal. A quorum read checks that the key still exists.
            if let sizes = cache.quorumSizes, tally.votes <= sizes.copies - sizes.ackedBy {
                unverified.append(HashedKey(bytes: key, hash: tally.hash))
            } else {
                keys.append(key)
            }
        }
        guard !unverified.isEmpty else { return keys }

        let results = try await ConcurrentLoads(of: cache).run(count: unverified.count) { [unverified] position in
            try await self.consistency.readCached(unverified[position]) != nil
        }
        for (position, isCached) in results where isCached {
            keys.append(unverified[position].bytes)
        }
        return keys
    }

    /// Merges the listings that the members return.
    private struct Page {
        struct Tally {
            let hash: UInt64
            /// The number of members that listed the key in the first pass.
            var votes = 0
        }

        private let firstBucket: Int
        private let secret: HashSecret
        /// The first bucket that not every member has listed.
        private(set) var endBucket = BucketIndex.count
        /// The slots for which some member may not have listed all keys, because they are being transferred.
        private(set) var incompleteSlots = SlotSet()
        private(set) var keys: [[UInt8]: Tally] = [:]

        init(firstBucket: Int, secret: HashSecret) {
            self.firstBucket = firstBucket
            self.secret = secret
        }

        /// - Parameter votes: What each listed key adds to its tally. It is zero for a repeated pass, so that no member counts twice.
        mutating func add(_ listing: WireListing, votes: Int) {
            // Advance by at least one bucket, so that a member that makes no progress cannot cause an endless loop.
            let listingEnd = max(firstBucket + 1, listing.next)
            endBucket = min(endBucket, listingEnd)
            incompleteSlots.formUnion(listing.slots)
            listing.keys.withUnsafeBytes { [secret] bytes in
                guard let listed = WireKeys(bytes, countMax: .max) else { return }
                for key in listed {
                    keys[Array(key), default: Tally(hash: secret.hash(key))].votes += votes
                }
            }
        }
    }

    /// Queries all present members, including this peer. A member fails if it does not respond or has a different placement. Returns `nil`
    /// if more than `unresponsiveMax` members fail.
    private func queryMembers(
        _ query: WireListing,
        _ routing: Routing,
        _ deadline: Deadline,
        unresponsiveMax: Int
    ) async throws -> [WireListing]? {
        let body = query.bytes
        return try await withThrowingTaskGroup(of: WireListing?.self) { group in
            for member in routing.reachableMembers {
                group.addTask { try await self.requestListing(from: member, query: body, placement: routing.digest, until: deadline) }
            }
            var responses: [WireListing?] = []
            if !cluster.isObserver {
                responses.append(listingServer.listing(query, placement: routing.digest))
            }
            for try await response in group {
                responses.append(response)
            }

            let listings = responses.compactMap { $0 }
            let unresponsiveCount = responses.count - listings.count
            guard !listings.isEmpty, unresponsiveCount <= unresponsiveMax else { return nil }
            return listings
        }
    }

    private func requestListing(
        from member: PeerID,
        query: [UInt8],
        placement: UInt64,
        until deadline: Deadline
    ) async throws -> WireListing? {
        let message = cache.message(.listKeys(placement: placement), body: query)
        let response = await cluster.call(member, message, timeout: RequestTimeout(deadline))
        switch response {
        case .body(let body):
            return body.withUnsafeReadableBytes { try? WireListing($0) }
        case .noLoader:
            return WireListing(next: BucketIndex.count)  // The member does not know the cache, so it has stored nothing.
        case .rejected(.unsupported), .rejected(.incompatible), .unanswered(.cancelled), .unanswered(.overloaded),
            .unanswered(.responseTooLarge):
            throw cache.error(of: response, from: member)
        default:
            return nil
        }
    }
}
