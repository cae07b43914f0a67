public import CPeerCacheThreadNumber

/// Whether threads count in separate copies, which takes 16 times the memory.
package enum Striping: Sendable {
    case perThread
    /// All threads share one copy. Use this for events that are rare, or much slower than a contended addition.
    case shared
}

/// Counters for hot paths. To avoid contention on cache lines, each thread adds to its own copy (a stripe), and a read sums all copies.
@usableFromInline
package struct StripedCounters<Name: CaseIterable & RawRepresentable & Sendable>: Sendable where Name.RawValue == Int {
    @usableFromInline
    package final class Storage: Sendable {
        /// The number of stripes. It is a power of two, so that a mask selects the stripe.
        @inlinable static var stripeCount: Int { 16 }
        /// The number of words from one stripe to the next. It is zero if all threads share one stripe.
        @usableFromInline let stride: Int
        private let allocatedStripeCount: Int
        private let wordCount: Int
        // This is safe because the pointer never changes, the memory lives as long as this object, and all access to it is atomic.
        @usableFromInline nonisolated(unsafe) let words: UnsafeMutablePointer<Atomic<UInt64>>

        init(counterCount: Int, striping: Striping) {
            // Stripes start at pairs of cache lines, because prefetchers fetch two lines at once.
            let alignment = 128
            let wordBytes = MemoryLayout<UInt64>.size
            let wordsPerPair = alignment / wordBytes
            let pairsPerStripe = (counterCount + wordsPerPair - 1) / wordsPerPair
            let wordsPerStripe = pairsPerStripe * wordsPerPair
            switch striping {
            case .perThread:
                stride = wordsPerStripe
                allocatedStripeCount = Self.stripeCount
            case .shared:
                stride = 0
                allocatedStripeCount = 1
            }

            let count = wordsPerStripe * allocatedStripeCount
            wordCount = count
            let raw = UnsafeMutableRawPointer.allocate(byteCount: count * wordBytes, alignment: alignment)
            words = raw.bindMemory(to: Atomic<UInt64>.self, capacity: count)
            for index in 0..<count {
                (words + index).initialize(to: Atomic(0))
            }
        }

        /// Adds to a counter, and returns the new value of the current thread's stripe.
        @discardableResult
        @inlinable
        package func add(_ name: Name, _ count: UInt64) -> UInt64 {
            add(at: name.rawValue, count)
        }

        /// Like ``add(_:_:)``, but addresses the counter by its index, which must be less than the initializer's `counterCount`.
        @discardableResult
        @inlinable
        package func add(at index: Int, _ count: UInt64) -> UInt64 {
            let stripe = Int(truncatingIfNeeded: peercache_thread_number()) & (Self.stripeCount &- 1)
            return words[stripe &* stride &+ index].wrappingAdd(count, ordering: .relaxed).newValue
        }

        /// Returns the counter's sum over all threads, in O(stripes).
        package func value(at index: Int) -> UInt64 {
            var sum: UInt64 = 0
            for stripe in 0..<allocatedStripeCount {
                sum &+= words[stripe * stride + index].load(ordering: .relaxed)
            }
            return sum
        }

        deinit {
            words.deinitialize(count: wordCount)
            UnsafeMutableRawPointer(words).deallocate()
        }
    }

    @usableFromInline package let storage: Storage

    package init(striping: Striping = .perThread) {
        storage = Storage(counterCount: Name.allCases.count, striping: striping)
    }

    /// Adds to a counter in O(1), without taking a lock.
    @inlinable
    package func add(_ name: Name, _ count: UInt64 = 1) {
        storage.add(name, count)
    }

    package func value(_ name: Name) -> UInt64 {
        storage.value(at: name.rawValue)
    }
}
