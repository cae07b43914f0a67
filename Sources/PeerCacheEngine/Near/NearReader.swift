/// The part of an object in the near store that does not depend on the type of its value.
@usableFromInline
package class NearObject: @unchecked Sendable {  // unchecked: it is immutable, and so is its only subclass
    package final let tags: NearTags?

    init(tags: NearTags?) { self.tags = tags }
}

/// A value in the near store: decoded, or its bytes where readers get objects of their own.
@usableFromInline
package final class NearBox<Value: Sendable>: NearObject, @unchecked Sendable {  // unchecked: it is immutable
    @usableFromInline package let value: Value

    package init(_ value: Value, tags: NearTags? = nil) {
        self.value = value
        super.init(tags: tags)
    }
}

/// One cache's way to its near copies: plain pointers, so that a hit touches no reference count that threads share. Whoever uses it holds
/// the `UntypedCache` that owns what they point at.
///
/// `@unchecked Sendable` is safe: what the pointers lead to may be used from every thread and lives as long as the core.
@usableFromInline
package struct NearReader: @unchecked Sendable {  // unchecked: see above
    private let store: Unmanaged<NearStore>
    private let counters: Unmanaged<StripedCounters<CacheCounter>.Storage>
    private let secret: UnsafeRawPointer
    private let cache: UInt16
    private let sampler: Unmanaged<NearSampler>
    /// A hit is sampled if the scrambled count of its stripe is at most this value.
    private let sampleThreshold: UInt64
    /// Near copies are made, as decoded values.
    @usableFromInline package let isOn: Bool
    /// They are made as bytes: each reader decodes an object of its own.
    @usableFromInline package let isEncoded: Bool

    package init(_ core: UntypedCache) {
        store = .passUnretained(core.near)
        counters = .passUnretained(core.counters.storage)
        secret = core.secret.address
        cache = core.index.value
        isOn = core.keepsNear && !core.copiesObjects
        isEncoded = core.keepsNear && core.copiesObjects
        sampler = .passUnretained(core.sampler)
        let sampling = UInt64(clamping: core.options.nearSampling)
        sampleThreshold = sampling == 0 ? 0 : UInt64.max >> (UInt64.bitWidth - (sampling - 1).leadingZeroBitCount)
    }

    /// A copy that stays in place until it is given back.
    @usableFromInline
    package struct Hit {
        @usableFromInline package let object: UnsafeRawPointer
        fileprivate let line: NearReaders.Line?
    }

    /// The near copy of a key, or nil. Give a hit back by ``leave(_:)`` at once: no suspension and no user code in between, but for copying
    /// the value.
    @usableFromInline
    package func enter(_ key: UnsafeRawBufferPointer) -> Hit? {
        store._withUnsafeGuaranteedRef { store in
            // The coarse clock is behind by a timer tick of the system, some milliseconds, or more when the machine was held up; near the end
            // the exact one decides.
            let now = ClusterClock.coarseMilliseconds
            guard let hit = store.enter(hash: HashSecret.hash(key, secretAt: secret), cache: cache, key: key, nowMilliseconds: now) else {
                return nil
            }
            let hasRemovedTag = Unmanaged<NearObject>.fromOpaque(hit.object)._withUnsafeGuaranteedRef { $0.tags?.isCurrent() == false }
            if hasRemovedTag || hit.expires <= now &+ 250 && hit.expires <= ClusterClock.monotonicMilliseconds {
                store.leave(hit.object, line: hit.line)
                return nil
            }
            let count = counters._withUnsafeGuaranteedRef { $0.add(.nearHits, 1) }
            // Multiplying by the golden ratio spreads the samples. A fixed interval would always pick the same key of a repeated batch.
            if count &* 0x9E37_79B9_7F4A_7C15 <= sampleThreshold { sampler._withUnsafeGuaranteedRef { $0.note(key, clock: hit.clock) } }
            return Hit(object: hit.object, line: hit.line)
        }
    }

    @usableFromInline
    @inline(never)
    package func leave(_ hit: Hit) {
        store._withUnsafeGuaranteedRef { $0.leave(hit.object, line: hit.line) }
    }
}
