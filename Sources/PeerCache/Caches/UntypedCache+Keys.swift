internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

/// Listing keys: all members are asked for those of the next buckets. What a page says ends where the first of them stopped.
extension UntypedCache {
    /// - Parameter cursor: a bucket, so that it means the same on all peers.
    /// - Returns: keys, and the bucket to go on with; nil: there are no more.
    func keys(from cursor: Int) async throws -> (keys: [[UInt8]], next: Int?) {
        let cursor = max(0, cursor)
        guard cursor < BucketIndex.count else { return ([], nil) }
        let deadline = peer.makeDeadline()
        while true {
            let routing = peer.table.routing
            if let page = try await page(from: cursor, routing, deadline) { return page }
            try Task.checkCancellation()
            guard ClusterClock.monotonicNanoseconds < deadline.nanoseconds else {
                throw PeerCacheError(
                    .peerUnreachable, "cache \"\(name)\": a member does not answer, or the members do not agree yet on who they are")
            }
            // A member that does not answer is about to be declared dead, and others are about to hear of a new one.
            _ = await peer.table.waitForChange(of: routing.digest, deadlineNanoseconds: ClusterClock.monotonicNanoseconds &+ 20_000_000)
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
            if !peer.isObserver {
                if let own = listing(wanted, placement: routing.digest) { answers.append(own) } else { silent += 1 }
            }
            for try await answer in group { if let answer { answers.append(answer) } else { silent += 1 } }
            return silent > silentMax || answers.isEmpty ? nil : answers
        }
    }

    private func ask(_ member: PeerID, _ value: [UInt8], _ placement: UInt64, _ deadline: Deadline) async throws -> WireListing? {
        switch await call(member, .keys, value: value, patience: Patience(deadline), { $0.placement = placement }) {
        case .success(let response):
            switch response.status {
            case .ok: return response.value.withUnsafeReadableBytes { try? WireListing($0) }
            case .noLoader: return WireListing(next: BucketIndex.count)  // it does not know the cache, so it holds nothing of it
            case .unsupported, .incompatible: throw error(of: response, from: member)
            default: return nil
            }
        case .failure(.cancelled): throw CancellationError()
        case .failure(.overloaded): throw tooMuch(for: member)
        case .failure: return nil
        }
    }

    /// What this peer lists. Nil: it has another placement.
    func listing(_ wanted: WireListing, placement: UInt64) -> WireListing? {
        let routing = peer.table.routing
        guard routing.digest == placement else { return nil }
        let copies = scheme?.copies ?? 1
        let incomplete = Slot.all.filter { slot in
            guard routing.isHolder(slot, copies: copies) else { return false }
            return votes.map { !$0.contains(slot, placement: placement) } ?? (peer.replicator.availability(of: slot) != .owner)
        }
        let listing = peer.store.keys(
            of: index, from: wanted.next, now: freshness(at: peer.clock.tick()),
            isWanted: { slot in wanted.slots.isEmpty ? routing.isHolder(slot, copies: 1) : wanted.slots.contains(slot) },
            incomplete: SlotSet(incomplete))
        return peer.table.routing.digest == placement ? listing : nil
    }
}

extension RequestServer {
    /// Lists keys, beside the event loop: it may look at thousands of buckets. Only under the asker's placement, as two peers that see others
    /// as the owner of a slot would both leave it out.
    func list(_ request: CacheRequest) {
        let cache = request.cache, reply = request.reply, placement = request.wire.placement
        guard let wanted = try? WireListing(request.wire.value) else { return reply.refuse(.malformed) }
        beside(request.connection) {
            let listing = cache.listing(wanted, placement: placement)
            guard let listing else { return reply.refuse(.notOwner, digest: cache.peer.table.routing.digest) }
            reply.send(ByteBuffer(bytes: listing.bytes))
        }
    }
}
