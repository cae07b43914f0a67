/// A fixed-size array of atomic words, which are initially zero.
final class AtomicWords: Sendable {
    // This is safe because the pointer never changes, the memory lives as long as this object, and all access to it is atomic.
    nonisolated(unsafe) let base: UnsafeMutablePointer<Atomic<UInt64>>

    init(count: Int) {
        base = .allocate(capacity: count)
        for index in 0..<count {
            (base + index).initialize(to: Atomic(0))
        }
    }

    deinit {
        base.deallocate()
    }
}
