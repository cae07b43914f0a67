internal import PeerCacheCore
internal import Synchronization

/// A cache's settings and *watermark*, shared by all shards. Clearing the cache removes the entries with stamps up to the watermark.
struct CacheState: ~Copyable {
    /// The clock part of the watermark's stamp. It decreases only if the peer's clock moves backwards. The stamp's other part, the origin,
    /// does not fit into this atomic, so the table's lock protects it. Comparisons only need the origin if the clocks are equal.
    let watermarkClock = Atomic(ClockReading.zero)
    /// The quota in bytes, or 0 if the cache has none.
    let quota = Atomic<Int>(0)
    /// Whether the cache's values begin with a ``SourceVersion``.
    let isVersioned = Atomic<Bool>(false)
    /// How long values are kept after their TTL so that they can be served stale, in ticks of 64 ms.
    let staleWindow = Atomic(TickSpan.zero)
    /// See ``ByteStore/takeLossCount(of:)``.
    let unreportedLosses = Atomic<Int>(0)
}
