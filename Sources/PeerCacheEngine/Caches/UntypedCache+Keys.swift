/// Listing keys: all members are asked for those of the next buckets. What a page says ends where the first of them stopped.
extension UntypedCache {
    /// - Parameter cursor: a bucket, so that it means the same on all peers.
    /// - Returns: keys, and the bucket to go on with; nil: there are no more.
    package func keys(from cursor: Int) async throws -> (keys: [[UInt8]], next: Int?) {
        let cursor = max(0, cursor)
        guard cursor < BucketIndex.count else { return ([], nil) }
        let deadline = cluster.makeDeadline()
        while true {
            let routing = cluster.routing
            if let page = try await page(from: cursor, routing, deadline) { return page }
            try Task.checkCancellation()
            guard ClusterClock.monotonicNanoseconds < deadline.nanoseconds else {
                throw EngineError(
                    .peerUnreachable, "cache \"\(name)\": a member does not answer, or the members do not agree yet on who they are")
            }
            // A member that does not answer is about to be declared dead, and others are about to hear of a new one.
            _ = await cluster.table.waitForChange(of: routing.digest, deadlineNanoseconds: ClusterClock.monotonicNanoseconds &+ 20_000_000)
        }
    }

    /// Nil: too few have answered.
    private func page(from cursor: Int, _ routing: Routing, _ deadline: Deadline) async throws -> (keys: [[UInt8]], next: Int?)? {
        // In strict caches no single peer knows all keys of a slot.
        let first = WireListing(next: cursor, slots: scheme == nil ? SlotSet() : SlotSet(Slot.all))
        guard let answers = try await ask(first, routing, deadline, silentMax: scheme.map { $0.copies - $0.readFrom } ?? 0) else {
            return nil
        }
        var page = Page(cursor)
        for answer in answers { page.add(answer, secret) }
        let doubtful = page.doubtful
        if !doubtful.isEmpty {
            // Whoever held these slots before keeps them until the new holder has all. So either the former one still lists a key, or the new one does
            // when it is asked after that.
            for _ in 0..<2 {
                guard let more = try await ask(WireListing(next: cursor, slots: doubtful), routing, deadline, silentMax: 0) else {
                    return nil
                }
                for answer in more { page.add(answer, secret, counts: false) }
            }
        }
        let next = page.next, end = next < BucketIndex.count ? next : nil
        var keys: [[UInt8]] = [], open: [HashedKey] = []
        for (key, counted) in page.keys where BucketIndex(hash: counted.hash).index < next {
            // So many voters can have missed its removal.
            if let scheme, counted.count <= scheme.copies - scheme.ackedBy {
                open.append(HashedKey(bytes: key, hash: counted.hash))
            } else {
                keys.append(key)
            }
        }
        if !open.isEmpty {
            let asked = open
            for (place, isHeld) in try await loadMany(count: asked.count, { try await self.consistency.readHeld(asked[$0]) != nil })
            where isHeld {
                keys.append(asked[place].bytes)
            }
        }
        return (keys, end)
    }

    /// What the members have said.
    private struct Page {
        private let first: Int
        private(set) var next = BucketIndex.count
        private(set) var doubtful = SlotSet()
        /// With the number of members that have listed each.
        private(set) var keys: [[UInt8]: (hash: UInt64, count: Int)] = [:]

        init(_ first: Int) { self.first = first }

        mutating func add(_ listing: WireListing, _ secret: HashSecret, counts: Bool = true) {
            // A member that says nothing new would be asked for ever.
            next = min(next, max(first + 1, listing.next))
            doubtful.formUnion(listing.slots)
            listing.keys.withUnsafeBytes { bytes in
                guard let listed = WireKeys(bytes, countMax: .max) else { return }
                for key in listed { keys[Array(key), default: (secret.hash(key), 0)].count += counts ? 1 : 0 }
            }
        }
    }

    /// Asks all members that can be asked, this one included. Nil: more than `silentMax` have not answered under this placement.
    private func ask(_ wanted: WireListing, _ routing: Routing, _ deadline: Deadline, silentMax: Int) async throws -> [WireListing]? {
        let value = wanted.bytes
        return try await withThrowingTaskGroup(of: WireListing?.self) { group in
            for member in routing.present { group.addTask { try await self.ask(member, value, routing.digest, deadline) } }
            var answers: [WireListing] = [], silent = 0
            if !cluster.isObserver {
                if let own = listing(wanted, placement: routing.digest) { answers.append(own) } else { silent += 1 }
            }
            for try await answer in group { if let answer { answers.append(answer) } else { silent += 1 } }
            return silent > silentMax || answers.isEmpty ? nil : answers
        }
    }

    private func ask(_ member: PeerID, _ value: [UInt8], _ placement: UInt64, _ deadline: Deadline) async throws -> WireListing? {
        let response = await cluster.call(member, message(.listKeys(placement: placement), body: value), patience: Patience(deadline))
        switch response {
        case .body(let body): return body.withUnsafeReadableBytes { try? WireListing($0) }
        case .noLoader: return WireListing(next: BucketIndex.count)  // The member does not know the cache, so it has stored nothing.
        case .refused(.unsupported), .refused(.incompatible), .unanswered(.cancelled), .unanswered(.overloaded):
            throw error(of: response, from: member)
        default: return nil
        }
    }

    /// What this peer lists. Nil: it has another placement.
    func listing(_ wanted: WireListing, placement: UInt64) -> WireListing? {
        let routing = cluster.routing
        guard routing.digest == placement else { return nil }
        let copies = scheme?.copies ?? 1
        let incomplete = Slot.all.filter { slot in
            guard routing.isHolder(slot, copies: copies) else { return false }
            return votes.map { !$0.contains(slot, placement: placement) } ?? (replicator.availability(of: slot) != .owner)
        }
        let listing = store.keys(
            of: index, from: wanted.next, now: freshness(at: cluster.clock.tick()),
            isWanted: { slot in wanted.slots.isEmpty ? routing.isHolder(slot, copies: 1) : wanted.slots.contains(slot) },
            incomplete: SlotSet(incomplete))
        return cluster.routing.digest == placement ? listing : nil
    }
}

extension CacheRequest {
    /// Lists keys, beside the event loop: it may look at thousands of buckets. Only under the asker's placement, as two peers that see others
    /// as the owner of a slot would both leave it out.
    func listKeys(under placement: UInt64) {
        guard let wanted = try? WireListing(message.body) else { return reply.refuse(.malformed) }
        callers.beside(reply.connection) { [cache, reply] in
            reply.send(cache.listing(wanted, placement: placement).map { .body(ByteBuffer(bytes: $0.bytes)) } ?? cache.cluster.notOwner)
        }
    }
}
