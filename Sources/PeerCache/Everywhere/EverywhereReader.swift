internal import PeerCacheEngine

/// Gives ``Everywhere`` access to the current object. It uses raw pointers, so that readers do not contend on a reference count.
///
/// `@unchecked Sendable` is safe because the pointees are thread-safe. They all live as long as the ``EverywhereValue``, which retains the
/// near store. Code that uses a reader must keep the ``EverywhereValue`` alive.
@usableFromInline
struct EverywhereReader: @unchecked Sendable {  // See above for why this is safe.
    typealias ObjectPointer = UnsafeMutablePointer<Atomic<UnsafeRawPointer>>

    private let readers: NearReaders
    private let pointer: ObjectPointer
    private let value: Unmanaged<EverywhereValue>

    init(_ value: EverywhereValue) {
        readers = value.near.readers
        pointer = value.currentObject
        self.value = .passUnretained(value)
    }

    /// A pinned object. The object stays alive until this hit is passed to ``leave(_:)``.
    @usableFromInline
    struct Hit {
        @usableFromInline let object: UnsafeRawPointer
        /// The record that tells writers about this read. If no record was free, this is nil and `object` is retained instead.
        fileprivate let epochRecord: NearReaders.ReaderSlot?
    }

    /// Pins the current object. Copy the value and call ``leave(_:)`` immediately, without suspending or running user code in between.
    ///
    /// A writer that replaces the object hands the old one to the near store, which frees it only after all current readers have left.
    @usableFromInline
    @inline(never)
    func enter() -> Hit {
        guard let record = readers.enter() else {
            return Hit(object: value._withUnsafeGuaranteedRef { $0.retainCurrentObject() }, epochRecord: nil)
        }
        return Hit(object: pointer.pointee.load(ordering: .acquiring), epochRecord: record)
    }

    @usableFromInline
    @inline(never)
    func leave(_ hit: Hit) {
        if let record = hit.epochRecord {
            readers.leave(record)
        } else {
            Unmanaged<AnyObject>.fromOpaque(hit.object).release()
        }
    }
}
