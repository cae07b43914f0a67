internal import CThreadNumber

/// Counters that threads raise without sharing a cache line: each thread adds to the stripe of its own, a reader sums all stripes.
@usableFromInline
package struct StripedCounters<Name: CaseIterable & RawRepresentable & Sendable>: Sendable where Name.RawValue == Int {
    @usableFromInline
    package final class Storage: Sendable {
        @inlinable static var stripes: Int { 16 }
        @usableFromInline let stride: Int
        // Safe: the pointer never changes, the memory lives as long as this object, and all access to it is atomic.
        @usableFromInline nonisolated(unsafe) let words: UnsafeMutablePointer<Atomic<UInt64>>

        init(names: Int) {
            stride = (names + 15) / 16 * 16  // whole pairs of cache lines: prefetchers fetch two
            let count = stride * Self.stripes
            let raw = UnsafeMutableRawPointer.allocate(byteCount: count * 8, alignment: 128)
            words = raw.bindMemory(to: Atomic<UInt64>.self, capacity: count)
            for index in 0..<count { (words + index).initialize(to: Atomic(0)) }
        }

        /// The new value of the thread's stripe.
        @discardableResult
        @inline(__always)
        @inlinable
        package func add(_ name: Name, _ count: UInt64) -> UInt64 { add(at: name.rawValue, count) }

        /// As ``add(_:_:)`` for one of the words that `names` made room for.
        @discardableResult
        @inline(__always)
        @inlinable
        package func add(at index: Int, _ count: UInt64) -> UInt64 {
            let stripe = threadNumber() & (Self.stripes &- 1)
            return words[stripe &* stride &+ index].wrappingAdd(count, ordering: .relaxed).newValue
        }

        /// The sum over all threads. O(stripes).
        package func value(at index: Int) -> UInt64 {
            var sum: UInt64 = 0
            for stripe in 0..<Self.stripes { sum &+= words[stripe * stride + index].load(ordering: .relaxed) }
            return sum
        }

        deinit {
            words.deinitialize(count: stride * Self.stripes)
            UnsafeMutableRawPointer(words).deallocate()
        }
    }
    @usableFromInline package let storage = Storage(names: Name.allCases.count)

    package init() {}

    /// O(1), no lock.
    @inlinable
    package func add(_ name: Name, _ count: UInt64 = 1) { storage.add(name, count) }

    /// The sum since the start. O(stripes).
    package func value(_ name: Name) -> UInt64 { storage.value(at: name.rawValue) }
}

@usableFromInline
func threadNumber() -> Int { Int(truncatingIfNeeded: peercache_thread_number()) }
