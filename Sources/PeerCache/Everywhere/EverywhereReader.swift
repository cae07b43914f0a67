internal import PeerCacheEngine

/// The way to the object that readers see: plain pointers, so that reading touches no reference count that threads share. Whoever uses it holds the
/// ``EverywhereValue``.
///
/// `@unchecked Sendable` is safe: what the pointers lead to may be used from every thread, and lives as long as the value, which keeps the near store.
@usableFromInline
struct EverywhereReader: @unchecked Sendable {  // unchecked: see above
    typealias Place = UnsafeMutablePointer<Atomic<UnsafeRawPointer>>

    private let readers: NearReaders
    private let place: Place
    private let value: Unmanaged<EverywhereValue>

    init(_ value: EverywhereValue) { (readers, place, self.value) = (value.near.readers, value.place, .passUnretained(value)) }

    /// An object that stays until it is given back.
    @usableFromInline
    struct Hit {
        @usableFromInline let object: UnsafeRawPointer
        /// Nil: the object has been retained instead.
        fileprivate let line: NearReaders.Line?
    }

    /// Give the object back by ``leave(_:)`` at once: no suspension and no user code in between, but for copying the value.
    ///
    /// An object that is replaced meanwhile is retired after the exchange of the pointer, so the near store keeps it until this line is clear.
    @usableFromInline
    @inline(never)
    func enter() -> Hit {
        guard let line = readers.enter() else { return Hit(object: value._withUnsafeGuaranteedRef { $0.retained() }, line: nil) }
        return Hit(object: place.pointee.load(ordering: .acquiring), line: line)
    }

    @usableFromInline
    @inline(never)
    func leave(_ hit: Hit) {
        if let line = hit.line { readers.leave(line) } else { Unmanaged<AnyObject>.fromOpaque(hit.object).release() }
    }
}
