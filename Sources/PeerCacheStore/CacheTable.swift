internal import PeerCacheCore
internal import Synchronization

/// The registry of a store's caches, by index and by name. Each page of the table holds the ``CacheState`` of 16 caches, followed by their
/// usage counters. Counters of different shards never share a CPU cache line. Pages never move, so reading a state takes no lock.
struct CacheTable: ~Copyable {
    static let cachesMax = 4096
    static let nameBytesMax = 128
    private static let cachesPerPage = 16
    private static let pageCount = cachesMax / cachesPerPage
    private static let pageAlignment = 64
    private static let statesBytes = cachesPerPage * MemoryLayout<CacheState>.stride
    private static let countsBytes = cachesPerPage * MemoryLayout<CacheCounts>.stride
    static let directoryCharge = MallocSize.charge(pageCount * MemoryLayout<Page>.stride)

    private typealias Page = Atomic<UnsafeMutableRawPointer?>

    private struct Registry {
        var names: [String] = []
        var indices: [String: UInt16] = [:]
        /// The origin part of each cache's watermark.
        var watermarkOrigins: [UInt32] = []
    }

    private let shards: Int
    private let pages: UnsafeMutablePointer<Page>
    private let registry = Lock(Registry())

    init(shards: Int) {
        self.shards = shards
        pages = .allocate(capacity: Self.pageCount)
        for number in 0..<Self.pageCount {
            (pages + number).initialize(to: Page(nil))
        }
    }

    deinit {
        // The states and counters in a page need no deinitialization.
        for number in 0..<Self.pageCount {
            pages[number].load(ordering: .relaxed)?.deallocate()
        }
        pages.deinitialize(count: Self.pageCount)
        pages.deallocate()
    }

    private var pageBytes: Int { Self.statesBytes + shards * Self.countsBytes }
    private var pageCharge: Int { MallocSize.charge(pageBytes + Self.pageAlignment) }

    private func makePage() -> UnsafeMutableRawPointer {
        let page = UnsafeMutableRawPointer.allocate(byteCount: pageBytes, alignment: Self.pageAlignment)
        let states = page.bindMemory(to: CacheState.self, capacity: Self.cachesPerPage)
        let counts = (page + Self.statesBytes).bindMemory(to: CacheCounts.self, capacity: shards * Self.cachesPerPage)
        for position in 0..<Self.cachesPerPage {
            (states + position).initialize(to: CacheState())
        }
        for position in 0..<shards * Self.cachesPerPage {
            (counts + position).initialize(to: CacheCounts())
        }
        return page
    }

    /// Returns the bytes charged for a cache's name. The charge covers the string and its entries in `names` and `indices`.
    static func nameCharge(_ name: String) -> Int {
        let stringHeaderBytes = 32
        let registryBytes = 128
        return MallocSize.charge(name.utf8.count + stringHeaderBytes) + registryBytes
    }

    private func page(_ cache: UInt16) -> UnsafeMutableRawPointer? {
        guard Int(cache) < Self.cachesMax else { return nil }
        return pages[Int(cache) / Self.cachesPerPage].load(ordering: .acquiring)
    }

    /// Returns a cache's state, or `nil` if the index is beyond the allocated pages. This takes one or two loads and no lock.
    func state(_ cache: UInt16) -> UnsafeMutablePointer<CacheState>? {
        guard let page = page(cache) else { return nil }
        let states = page.assumingMemoryBound(to: CacheState.self)
        return states + Int(cache) % Self.cachesPerPage
    }

    func counts(_ cache: UInt16, shard: Int) -> UnsafeMutablePointer<CacheCounts>? {
        guard let page = page(cache) else { return nil }
        let counts = (page + Self.statesBytes).assumingMemoryBound(to: CacheCounts.self)
        return counts + (shard &* Self.cachesPerPage &+ Int(cache) % Self.cachesPerPage)
    }

    /// Returns a cache's quota in bytes, or `nil` if it has none.
    func quota(_ cache: UInt16) -> Int? {
        guard let cacheState = state(cache) else { return nil }
        let quota = cacheState.pointee.quota.load(ordering: .relaxed)
        return quota > 0 ? quota : nil
    }

    func valueBytes(_ cache: UInt16) -> Int {
        var bytes = 0
        for shard in 0..<shards {
            bytes &+= counts(cache, shard: shard)?.pointee.currentValueBytes ?? 0
        }
        return bytes
    }

    func reservedBytes(_ cache: UInt16) -> Int {
        var bytes = 0
        for shard in 0..<shards {
            bytes &+= counts(cache, shard: shard)?.pointee.currentReservedBytes ?? 0
        }
        return bytes
    }

    func evictions(_ cache: UInt16) -> Int {
        var evictions = 0
        for shard in 0..<shards {
            evictions &+= counts(cache, shard: shard)?.pointee.currentEvictions ?? 0
        }
        return evictions
    }

    func usage(_ cache: UInt16) -> CacheUsage {
        var usage = CacheUsage()
        for shard in 0..<shards {
            guard let part = counts(cache, shard: shard)?.pointee.usage else { break }
            usage.add(part)
        }
        return usage
    }

    enum Registration: Sendable {
        case index(UInt16)
        case full
        case needs(bytes: Int)
    }

    /// Returns the index for a cache name. If the name is new, its memory is reserved from the budget before it is added.
    func register(_ name: String, _ budget: borrowing ByteBudget) -> Registration {
        self.registry.withLock { registry in
            if let known = registry.indices[name] {
                return .index(known)
            }
            let number = registry.names.count
            guard number < Self.cachesMax else { return .full }
            let needsPage = number % Self.cachesPerPage == 0
            let bytes = Self.nameCharge(name) + (needsPage ? pageCharge : 0)
            guard budget.reserve(bytes) else {
                return .needs(bytes: bytes)
            }
            if needsPage {
                pages[number / Self.cachesPerPage].store(makePage(), ordering: .releasing)
            }
            registry.names.append(name)
            registry.watermarkOrigins.append(0)
            registry.indices[name] = UInt16(number)
            return .index(UInt16(number))
        }
    }

    /// The name of the cache that reserves the most memory. Finding it takes O(caches × shards).
    var nameOfMostReserved: String? {
        let names = registry.withLock { $0.names }
        let sizes = names.indices.map { reservedBytes(UInt16($0)) }
        let largest = sizes.indices.max { sizes[$0] < sizes[$1] }
        return largest.map { names[$0] }
    }

    var count: Int { registry.withLock { $0.names.count } }

    /// The bytes charged for the pages and names. Computing this takes O(caches).
    var charge: Int {
        self.registry.withLock { registry in
            let pages = (registry.names.count + Self.cachesPerPage - 1) / Self.cachesPerPage
            let namesCharge = registry.names.reduce(0) { $0 + Self.nameCharge($1) }
            return pages * pageCharge + namesCharge
        }
    }

    func isVersioned(_ cache: UInt16) -> Bool {
        state(cache)?.pointee.isVersioned.load(ordering: .relaxed) ?? false
    }

    // MARK: Watermarks

    /// Raises a cache's watermark. Returns `false` if the watermark was already at least `stamp`, or if the cache is unknown.
    func raiseWatermark(_ cache: UInt16, to stamp: Stamp) -> Bool {
        self.registry.withLock { registry in
            guard Int(cache) < registry.names.count, let cacheState = state(cache) else { return false }
            let clock = cacheState.pointee.watermarkClock.load(ordering: .relaxed)
            guard stamp > Stamp(clock: clock, origin: registry.watermarkOrigins[Int(cache)]) else { return false }
            registry.watermarkOrigins[Int(cache)] = stamp.origin
            cacheState.pointee.watermarkClock.store(stamp.clock, ordering: .releasing)
            return true
        }
    }

    /// Resets the watermarks of all caches. Call this only while no slot is stored.
    func resetWatermarks() {
        self.registry.withLock { registry in
            for cache in registry.names.indices {
                registry.watermarkOrigins[cache] = 0
                state(UInt16(cache))?.pointee.watermarkClock.store(.zero, ordering: .releasing)
            }
        }
    }

    /// Returns the stamp up to which a cache has been cleared, or ``Stamp/zero`` if it never was.
    func watermark(_ cache: UInt16) -> Stamp {
        guard let cacheState = state(cache) else { return .zero }
        // No real stamp has a clock of zero, so a cache that was never cleared needs no lock.
        if cacheState.pointee.watermarkClock.load(ordering: .acquiring) == .zero {
            return .zero
        }
        return registry.withLock { registry in
            guard Int(cache) < registry.watermarkOrigins.count else { return .zero }
            let clock = cacheState.pointee.watermarkClock.load(ordering: .relaxed)
            return Stamp(clock: clock, origin: registry.watermarkOrigins[Int(cache)])
        }
    }

    /// Returns whether a stamp is at or below its cache's watermark. This takes a single load unless the clocks are equal.
    func isCleared(_ cache: UInt16, clock: ClockReading, origin: UInt32) -> Bool {
        guard let cacheState = state(cache) else { return false }
        let limit = cacheState.pointee.watermarkClock.load(ordering: .acquiring)
        if clock > limit {
            return false
        }
        return clock < limit || Stamp(clock: clock, origin: origin) <= watermark(cache)
    }
}
