import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates near caches with the library's ``NearLease``, ``SharerDirectory``, ``InvalidationSequence`` and ``BulkInvalidationLog``.
///
/// Every peer keeps reading random keys, even while it is cut off. The check is that each hit returns a value that some serving owner still
/// had at most `nearFor` earlier. Lost invalidations go unnoticed by their sender, so only the renewals can reveal them.
extension SimulatedReplicas {
    /// The time between two rounds of reads, in nanoseconds. It is also the precision of the check.
    private static let nearReadInterval: Int64 = 10_000_000

    struct NearState {
        struct Entry {
            let stamp: Stamp
            var expires: UInt64
        }

        // None of these dictionaries is iterated, to keep runs deterministic.
        var entries: [Int: Entry] = [:]
        /// Counts the invalidations of each key, so that a response that an invalidation has overtaken is not cached.
        var invalidations: [Int: Int] = [:]
        var leases: [Int: NearLease] = [:]
        var sequences: [Int: InvalidationSequence] = [:]
        /// The owner's state for each reader.
        var readers: [Int: (number: UInt64, firstPosition: UInt64)] = [:]
        /// The directory is small, so that it sometimes displaces a key.
        var directory = SharerDirectory(bytesMax: 8 * SharerDirectory.entryBytes)
        var log = BulkInvalidationLog(position: 1)
    }

    enum NearMessage {
        case get(key: Int, invalidations: Int, sentAt: UInt64)
        case value(key: Int, Stamp, number: UInt64, invalidations: Int, sentAt: UInt64)
        case invalidate(hash: UInt64, number: UInt64)
        case renew(position: UInt64)
        case confirm([UInt8]?)
    }

    private var milliseconds: UInt64 { UInt64(now / 1_000_000) }

    // MARK: Readers

    mutating func readNearCaches() {
        guard started < scenario.operations else { return }
        queue.push(.readNearCaches, at: now + Self.nearReadInterval)
        for index in peers.indices where peers[index].isAlive {
            for key in 0..<scenario.keys where isOwner(index, key) {
                _ = servedStamp(index, key)
            }
        }
        let time = milliseconds
        let interval = scenario.nearFor / 3
        for index in peers.indices where peers[index].isAlive && stallEnd(index) == nil {
            readNear(index, Int.random(in: 0..<scenario.keys, using: &random))
            for owner in peers.indices {
                guard let renewal = peers[index].near.leases[owner]?.beginRenewal(now: time, interval: interval)
                else { continue }
                send(index, owner, .near(.renew(position: renewal.position)))
            }
        }
    }

    private mutating func readNear(_ index: Int, _ key: Int) {
        guard let owner = peers[index].placement.owner(of: slot(key)).flatMap(index(of:)), owner != index else { return }
        if var entry = peers[index].near.entries[key],
            !peers[index].store.tagLog.isRemoved(tags(of: key), in: id(key).cache, clock: entry.stamp.clock)
        {
            if entry.expires <= milliseconds {
                var lease = peers[index].near.leases[owner] ?? NearLease()
                lease.recordRead(of: UnsafeRawBufferPointer(start: nil, count: 0), in: [], clock: entry.stamp.clock, now: milliseconds)
                entry.expires = max(entry.expires, lease.confirmedAt + scenario.nearFor)
                peers[index].near.leases[owner] = lease
                peers[index].near.entries[key] = entry
                if entry.expires > milliseconds {
                    statistics.nearExtensions += 1
                }
            }
            if entry.expires > milliseconds {
                return checkNearHit(index, key, entry.stamp)
            }
        }
        send(index, owner, .near(.get(key: key, invalidations: peers[index].near.invalidations[key] ?? 0, sentAt: milliseconds)))
    }

    private mutating func checkNearHit(_ index: Int, _ key: Int, _ stamp: Stamp) {
        statistics.nearHits += 1
        let staleFor = now - (lastServed[key]?[stamp] ?? 0)
        guard staleFor > Int64(scenario.nearFor) * 1_000_000 + Self.nearReadInterval else { return }
        problem =
            "key \(key): peer \(index) served a near-cache entry that had been stale for \(staleFor / 1_000_000) ms, at \(milliseconds) ms"
    }

    mutating func dropNearEntries(_ index: Int, where isStale: (_ key: Int) -> Bool) {
        guard scenario.nearFor > 0 else { return }
        for key in (0..<scenario.keys).filter(isStale) {
            peers[index].near.entries[key] = nil
            peers[index].near.invalidations[key, default: 0] += 1
        }
    }

    private mutating func dropNearEntries(_ index: Int, from owner: Int, in slots: SlotSet? = nil) {
        let stale = (0..<scenario.keys).filter {
            peers[index].placement.owner(of: slot($0)) == peers[owner].id && slots?.contains(slot($0)) != false
        }
        dropNearEntries(index) { stale.contains($0) }
    }

    private mutating func apply(_ confirmation: NearConfirmation, from owner: Int, at index: Int) {
        let isComplete = peers[index].near.sequences[owner, default: .init()].recordResponse(confirmation.number)
        if !isComplete, scenario.mutant != .renewsDespiteGap {
            dropNearEntries(index, from: owner)
        }
        dropNearEntries(index, from: owner, in: confirmation.lostSlots)
        for removals in confirmation.removals {
            peers[index].store.removeTags(removals.tags, in: CacheIndex(UInt16(removals.cache[0])))
        }
        peers[index].near.leases[owner]?.finish(.confirmed(position: confirmation.position))
    }

    // MARK: Messages

    mutating func deliver(_ message: NearMessage, from: Int, to: Int) {
        switch message {
        case .get(let key, let invalidations, let sentAt):
            guard let stamp = servedStamp(to, key) else { return }
            let number = reader(from, of: to).number
            let displaced = peers[to].near.directory.recordSharers(
                id(key).hash,
                clock: stamp.clock,
                with: 1 << UInt64(from % 64),
                until: .max,
                now: milliseconds
            )
            send(to, from, .near(.value(key: key, stamp, number: number, invalidations: invalidations, sentAt: sentAt)))
            if let displaced {
                invalidate(displaced.hash, at: displaced.sharers, by: to)
            }
        case .value(let key, let stamp, let number, let invalidations, let sentAt):
            if !peers[to].near.sequences[from, default: .init()].recordResponse(number) {
                dropNearEntries(to, from: from)
            }
            guard invalidations == peers[to].near.invalidations[key] ?? 0 else { return }
            peers[to].near.entries[key] = NearState.Entry(stamp: stamp, expires: sentAt + scenario.nearFor)
        case .invalidate(let hash, let number):
            let key = (0..<scenario.keys).first { id($0).hash == hash }
            dropNearEntries(to) { $0 == key }
            if !peers[to].near.sequences[from, default: .init()].recordInvalidation(number) {
                dropNearEntries(to, from: from)
            }
        case .renew(let position):
            let reader = reader(from, of: to)
            let confirmation = peers[to].near.log.confirmation(after: max(position, reader.firstPosition), number: reader.number)
            send(to, from, .near(.confirm(holdsLease(to, forWrite: true) ? confirmation.bytes : nil)))
        case .confirm(let bytes):
            guard let confirmation = bytes?.withUnsafeBytes({ try? NearConfirmation($0) }) else {
                return lost(message, from: from, to: to)
            }
            apply(confirmation, from: from, at: to)
        }
    }

    mutating func lost(_ message: NearMessage, from: Int, to: Int) {
        let outcome: NearLease.Outcome = scenario.mutant == .renewsWithoutResponse ? .confirmed(position: 0) : .failed
        if case .renew = message {
            peers[from].near.leases[to]?.finish(outcome)
        }
        if case .confirm = message {
            peers[to].near.leases[from]?.finish(outcome)
        }
    }

    // MARK: Owners

    /// Returns the stamp of the value that a peer would serve now, and records that the value is still current.
    private mutating func servedStamp(_ index: Int, _ key: Int) -> Stamp? {
        guard isOwner(index, key), isServing(index, key), let (stamp, row) = storedEntry(index, key), row != nil else { return nil }
        lastServed[key, default: [:]][stamp] = now
        return stamp
    }

    private mutating func reader(_ reader: Int, of owner: Int) -> (number: UInt64, firstPosition: UInt64) {
        let state = peers[owner].near.readers[reader] ?? (1, peers[owner].near.log.position)
        peers[owner].near.readers[reader] = state
        return state
    }

    mutating func invalidateNearEntries(of key: Int, by owner: Int) {
        guard scenario.nearFor > 0 else { return }
        let hash = id(key).hash
        invalidate(hash, at: peers[owner].near.directory.sharersToInvalidate(hash, clock: .max, now: milliseconds), by: owner)
    }

    /// Invalidates the entries for slots whose values a repair or a merge may have changed.
    mutating func invalidateNearEntries(in slots: [Slot], by owner: Int) {
        guard scenario.nearFor > 0 else { return }
        for entry in peers[owner].near.directory.removeEntries(in: SlotSet(slots), now: milliseconds) {
            invalidate(entry.hash, at: entry.sharers, by: owner)
        }
    }

    private mutating func invalidate(_ hash: UInt64, at sharers: UInt64, by owner: Int) {
        for index in peers.indices where sharers >> UInt64(index % 64) & 1 == 1 {
            let number = reader(index, of: owner).number + 1
            peers[owner].near.readers[index]?.number = number
            send(owner, index, .near(.invalidate(hash: hash, number: number)))
        }
    }

    /// Applies tag removals at a peer, and logs them for its readers.
    mutating func removeTags(_ records: [TagRemovalRecord], in cache: CacheIndex, at index: Int) {
        peers[index].store.removeTags(records, in: cache)
        if scenario.nearFor > 0 {
            peers[index].near.log.recordRemovals(records, in: [UInt8(cache.value)])
        }
    }
}
