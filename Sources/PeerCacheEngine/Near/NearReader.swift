/// The fast path for near-cache hits of one cache. It uses unmanaged pointers, so that a hit touches no shared reference count. Code that
/// stores a `NearReader` must therefore also retain its `UntypedCache`, which owns the objects behind those pointers.
///
/// `@unchecked Sendable` is safe because the referenced objects are thread-safe and live as long as that `UntypedCache`.
@usableFromInline
package struct NearReader: @unchecked Sendable {  // unchecked: see above
    /// The coarse clock lags by one system timer tick, which is a few milliseconds, or more if the machine has stalled. Entries that are
    /// this close to expiry are therefore checked against the precise clock.
    private static var coarseClockMargin: TimeSpan { .milliseconds(250) }
    /// The golden ratio as a 64-bit fraction.
    private static var goldenRatio: UInt64 { 0x9E37_79B9_7F4A_7C15 }

    private let store: Unmanaged<NearStore>
    private let counters: Unmanaged<StripedCounters<CacheCounter>.Storage>
    private let secret: UnsafeRawPointer
    private let cache: UInt16
    private let nearCache: Unmanaged<NearEntries>
    /// A copy of ``NearSampler/threshold``.
    private let sampleThreshold: UInt64
    private let usesReadLeases: Bool
    /// An entry that is this close to its expiry is checked against the precise clock.
    private var preciseClockMargin: TimeSpan {
        // An owner relies on the end of a read lease, however far the coarse clock is behind.
        usesReadLeases ? .max : Self.coarseClockMargin
    }
    @usableFromInline package let isEnabled: Bool

    package init(_ untyped: UntypedCache) {
        store = .passUnretained(untyped.nearCache.near)
        counters = .passUnretained(untyped.statistics.counters.storage)
        secret = untyped.descriptor.secret.address
        cache = untyped.index.value
        isEnabled = untyped.descriptor.usesNear
        nearCache = .passUnretained(untyped.nearCache)
        sampleThreshold = untyped.nearCache.sampler.threshold
        usesReadLeases = untyped.descriptor.usesReadLeases
    }

    /// A near-cache entry that is protected from being freed until it is passed to `leave`.
    @usableFromInline
    package struct Hit {
        @usableFromInline package let object: UnsafeRawPointer
        fileprivate let readerSlot: NearReaders.ReaderSlot?
    }

    /// Returns the key's near-cache entry, or `nil` on a miss. Copy the value and call ``leave(_:)`` immediately, without suspending or
    /// running any other user code in between.
    @usableFromInline
    package func enter(_ key: UnsafeRawBufferPointer) -> Hit? {
        enter(key, mayExtend: true)
    }

    @inline(__always)  // Measured with the `near` benchmark.
    private func enter(_ key: UnsafeRawBufferPointer, mayExtend: Bool) -> Hit? {
        let now = ClusterClock.coarseNow
        let hash = HashSecret.hash(key, secretAt: secret)
        guard let entry = store._withUnsafeGuaranteedRef({ $0.enter(hash: hash, cache: cache, key: key) }) else { return nil }
        let hit = Hit(object: entry.object, readerSlot: entry.readerSlot)
        let hasRemovedTag = Unmanaged<NearObject>.fromOpaque(hit.object)._withUnsafeGuaranteedRef { $0.tags?.isCurrent() == false }
        if hasRemovedTag {
            leave(hit)
            return nil
        }
        let mayHaveExpired = entry.expires <= now + preciseClockMargin
        if mayHaveExpired, entry.expires <= preciseNow.roundedDownToMilliseconds {
            leave(hit)
            return mayExtend ? extendAndEnter(KeyView(bytes: key, hash: hash)) : nil
        }

        // Multiply by the golden ratio to scramble the count. If a batch is read repeatedly, every nth hit could be the same key.
        let hitCount = counters._withUnsafeGuaranteedRef { $0.add(.nearHits, 1) }
        let scrambled = hitCount &* Self.goldenRatio
        if scrambled <= sampleThreshold {
            nearCache._withUnsafeGuaranteedRef { $0.sampler.record(key, clock: entry.clock, scrambled) }
        }
        return hit
    }

    private var preciseNow: MonotonicTime {
        usesReadLeases ? nearCache._withUnsafeGuaranteedRef { $0.readLeaseNow } : ClusterClock.monotonicNow
    }

    /// Extends an expired entry, and looks it up again. The second lookup notices an invalidation that has arrived in the meantime.
    @inline(never)
    private func extendAndEnter(_ key: KeyView) -> Hit? {
        let isExtended = nearCache._withUnsafeGuaranteedRef { $0.extend(key) }
        return isExtended ? enter(key.bytes, mayExtend: false) : nil
    }

    @usableFromInline
    package func hash(_ key: UnsafeRawBufferPointer) -> UInt64 {
        HashSecret.hash(key, secretAt: secret)
    }

    /// Loads the entries with these hashes into the CPU's cache.
    @usableFromInline
    package func prefetch(_ hashes: UnsafeBufferPointer<UInt64>) {
        store._withUnsafeGuaranteedRef { $0.prefetch(hashes) }
    }

    @usableFromInline
    @inline(never)
    package func leave(_ hit: Hit) {
        store._withUnsafeGuaranteedRef { $0.leave(hit.object, readerSlot: hit.readerSlot) }
    }
}
