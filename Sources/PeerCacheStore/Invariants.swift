internal import PeerCacheCore
internal import Synchronization

/// Checks that a store's data structures agree with each other. Tests call this after every step of their workloads.
extension ByteStore {
    /// Recounts all data structures and compares the results with the counters. This is for tests, and must not run during writes.
    /// - Returns: A description of the first inconsistency, or `nil` if there is none.
    /// - Complexity: O(entries + slots), under each shard's lock in turn.
    package func checkInvariants() -> String? {
        let pages = shared.arena.pointee.pageCounts
        var usedPages = 0
        var tombstoneBytes = 0
        var reservedBytes = 0
        var orderBytes = 0
        var usage: [UInt16: CacheUsage] = [:]
        for number in 0..<shardCount {
            let recount = lockedShards[number].withLock { $0.recount() }
            if let problem = recount.problem {
                return "shard \(number): \(problem)"
            }
            usedPages += recount.pages
            tombstoneBytes += recount.tombstoneBytes
            reservedBytes += recount.reservedBytes
            orderBytes += recount.orderBytes
            for (cache, more) in recount.usage {
                usage[cache, default: CacheUsage()].add(more)
            }
        }
        if usedPages + pages.free != pages.counted {
            return "\(usedPages) pages in shards, \(pages.free) free, \(pages.counted) in total"
        }
        let counted = shared.budget.pointee.usedBytes
        let tagBytes = tagLog.charge
        let cacheBytes = shared.caches.pointee.charge + cacheOverheadBytes.withLock { $0 }
        let recounted = fixedBytes + cacheBytes + pages.counted * Arena.pageCharge + orderBytes + tagBytes
        if counted != recounted {
            return "counted \(counted) bytes, recounted \(recounted)"
        }
        if shared.budget.pointee.tombstoneBytes.load(ordering: .relaxed) != tombstoneBytes {
            return "tombstone bytes do not match"
        }
        if shared.budget.pointee.reservedBytes.load(ordering: .relaxed) != reservedBytes {
            return "reserved bytes do not match"
        }
        return checkCacheUsage(usage)
    }

    private func checkCacheUsage(_ usage: [UInt16: CacheUsage]) -> String? {
        for cache in 0..<UInt16(shared.caches.pointee.count) {
            let counted = self.usage(of: CacheIndex(cache))
            let recounted = usage[cache] ?? CacheUsage()
            if counted != recounted {
                return "cache \(cache): counted \(counted), recounted \(recounted)"
            }
        }
        return nil
    }
}

extension Shard {
    /// The totals that a walk through the shard's index has found.
    struct Recount: Sendable {
        var problem: String? = nil
        var pages = 0
        var tombstoneBytes = 0
        var reservedBytes = 0
        var orderBytes = 0
        var usage: [UInt16: CacheUsage] = [:]
        /// The number of reachable items in each size class.
        var items = [Int](repeating: 0, count: SizeClass.count)
        var entries = 0
        var tombstones = 0
        var expiring = 0
    }

    func recount() -> Recount {
        var recount = Recount(pages: slab.pageCount + order.pages, orderBytes: order.heapCharge)
        countIndex(&recount)
        if recount.problem == nil {
            recount.problem = problem(recount)
        }
        return recount
    }

    private func problem(_ recount: Recount) -> String? {
        if recount.entries != counts.entries {
            return "\(counts.entries) entries counted, \(recount.entries) found"
        }
        if recount.tombstones != counts.tombstones {
            return "\(counts.tombstones) tombstones counted, \(recount.tombstones) found"
        }
        if let problem = checkOrder(values: recount.entries - recount.tombstones) {
            return problem
        }
        if let problem = checkList(tombstones, count: recount.tombstones) {
            return problem
        }
        if wheel.count != recount.expiring {
            return "\(wheel.count) entries in the wheel, \(recount.expiring) with an expiry"
        }
        if let problem = wheel.check(entries) {
            return problem
        }
        return slab.check(items: recount.items)
    }

    private func countIndex(_ recount: inout Recount) {
        var hash = index.hashes.lowerBound
        while hash < index.hashes.upperBound {
            let start = UInt32(truncatingIfNeeded: hash)
            index.forEachDirectory(from: start) { directory in
                let sizeClass = IndexWord.directoryClass(directory.word.depth)
                recount.items[Int(sizeClass)] += 1
            }
            let location = index.location(start)
            if !location.word.isEmpty {
                recount.items[Int(IndexWord.linesClass(location.word.lines))] += 1
                index.forEach(in: location.word) { count($0, &recount) }
            }
            hash = index.end(of: location, start)
        }
    }

    private func count(_ handle: UInt32, _ recount: inout Recount) {
        let entry = entries[handle]
        let state = entry.state
        let layout = layout(entry)
        recount.entries += 1
        recount.reservedBytes += reservedBytes(of: entry)
        if state.expires {
            recount.expiring += 1
        }

        let bytes = charge(entry)
        var usage = CacheUsage(bytes: bytes)
        if state.isTombstone {
            recount.tombstones += 1
            recount.tombstoneBytes += bytes
            usage.tombstones = 1
        } else {
            usage.entries = 1
            usage.valueBytes = bytes
        }
        recount.usage[entry.cache, default: CacheUsage()].add(usage)

        recount.items[Int(SizeClass.entry)] += 1
        recount.items[Int(layout.firstClass)] += 1
        if layout.isChain {
            recount.items[Int(SizeClass.chunk(SizeClass.chunkMax))] += layout.pieceCount - 1
            recount.items[Int(layout.lastClass)] += 1
        }
        if layout.isChain != state.isChain {
            recount.problem = "entry \(handle) has the wrong layout"
        }
        if find(entry.id, key(entry)) != handle {
            recount.problem = "entry \(handle) is not found by its key"
        }
        if !slots.isStored(entry.slot) {
            recount.problem = "entry \(handle) is in a slot that is not stored"
        }
    }

    private func checkOrder(values: Int) -> String? {
        var count = 0
        for list in order.lists {
            if let problem = checkList(list, count: list.count) {
                return problem
            }
            count += list.count
            var cost = 0
            var handle = list.front
            while handle != 0 {
                cost += charge(entries[handle])
                handle = entries[handle].older
            }
            if cost != list.cost {
                return "list cost is \(cost), but \(list.cost) is recorded"
            }
        }
        return count == values ? nil : "\(count) values are in lists, \(values) found"
    }

    private func checkList(_ list: PolicyList, count: Int) -> String? {
        let holdsTombstones = list.queue == tombstones.queue
        var seen = 0
        var before = UInt32(0)
        var handle = list.front
        while handle != 0 {
            let entry = entries[handle]
            if entry.newer != before {
                return "list of \(holdsTombstones ? "tombstones" : "values") is not linked both ways at \(handle)"
            }
            if entry.state.isTombstone != holdsTombstones || entries.queue(handle) != list.queue {
                return "entry \(handle) is in the wrong list"
            }
            seen += 1
            if seen > count {
                break
            }
            before = handle
            handle = entry.older
        }
        if list.back != before {
            return "the back of a list is not its last entry"
        }
        return seen == count ? nil : "a list has \(seen) entries instead of \(count)"
    }
}

extension Slab {
    /// Checks the slab's counters and page lists. For each size class, `items` counts the items that the entries and the index use.
    func check(items: [Int]) -> String? {
        var pages = 0
        var bytes = 0
        for number in 0..<SizeClass.count {
            let state = state(UInt8(number))
            var used = 0
            var free = 0
            for (head, isFull) in [(state.partial, false), (state.full, true)] {
                var page = head
                var back = UInt32(0)
                while page != 0 {
                    let record = record(page).pointee
                    if record.previous != back || Int(record.sizeClass) != number || record.isClosed {
                        return "page \(page) is in the wrong list"
                    }
                    if (record.used == state.itemsPerPage) != isFull || record.used == 0 {
                        return "page \(page) has \(record.used) items"
                    }
                    pages += 1
                    used += Int(record.used)
                    free += Int(state.itemsPerPage) - Int(record.used)
                    back = page
                    page = record.next
                }
            }
            if used != items[number] {
                return "class \(number): \(used) items allocated, \(items[number]) reachable"
            }
            if free != Int(state.freeCount) {
                return "class \(number): \(state.freeCount) free items counted, \(free) found"
            }
            bytes += free * Int(state.itemBytes)
        }
        if bytes != freeBytes {
            return "\(freeBytes) free bytes counted, \(bytes) found"
        }
        return pages == pageCount ? nil : "\(pageCount) pages counted, \(pages) found"
    }
}
