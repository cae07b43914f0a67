#if canImport(Glibc)
public import Glibc
#elseif canImport(Musl)
public import Musl
#elseif canImport(Darwin)
public import Darwin
#endif

/// A value protected by a pthread mutex, with the same interface as `Synchronization.Mutex`.
///
/// On Linux, Thread Sanitizer does not recognise `Mutex` and reports every protected access as a race. It does understand pthread mutexes,
/// which are just as fast when uncontended.
///
/// `@unchecked Sendable` is safe because the value is only accessed under the mutex, whose address never changes.
// Without `@usableFromInline`, other modules cannot inline `withLock`, and call its unspecialised form instead.
@usableFromInline
package struct Lock<Value: ~Copyable>: ~Copyable, @unchecked Sendable {
    @usableFromInline let mutex: UnsafeMutablePointer<pthread_mutex_t>
    @usableFromInline let value: UnsafeMutablePointer<Value>

    @inlinable
    package init(_ initial: consuming Value) {
        // The value follows the mutex in one allocation, which often saves a miss in the CPU's cache.
        let alignment = max(MemoryLayout<pthread_mutex_t>.alignment, MemoryLayout<Value>.alignment)
        let valueOffset = (MemoryLayout<pthread_mutex_t>.size + alignment - 1) / alignment * alignment
        let memory = UnsafeMutableRawPointer.allocate(byteCount: valueOffset + MemoryLayout<Value>.stride, alignment: alignment)
        mutex = memory.initializeMemory(as: pthread_mutex_t.self, to: pthread_mutex_t())
        value = (memory + valueOffset).initializeMemory(as: Value.self, to: initial)

        var attributes = pthread_mutexattr_t()
        pthread_mutexattr_init(&attributes)
        #if canImport(Glibc)
        // Spin briefly before sleeping, because nearly all critical sections are shorter than a sleep and a wake-up.
        pthread_mutexattr_settype(&attributes, CInt(PTHREAD_MUTEX_ADAPTIVE_NP))
        #endif
        pthread_mutex_init(mutex, &attributes)
        pthread_mutexattr_destroy(&attributes)
    }

    @inlinable
    deinit {
        value.deinitialize(count: 1)
        pthread_mutex_destroy(mutex)
        UnsafeMutableRawPointer(mutex).deallocate()
    }

    /// Runs `body` with exclusive access to the value. The lock is not recursive.
    @inlinable
    package borrowing func withLock<Result: ~Copyable, Failure: Error>(
        _ body: (inout Value) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return try body(&value.pointee)
    }

    /// Like ``withLock(_:)``, but keeps trying for some microseconds before it sleeps. Use it if other threads often hold the lock for
    /// about a microsecond. The mutex itself gives up sooner.
    @inlinable
    package borrowing func withLockAfterSpinning<Result>(_ body: (inout Value) -> Result) -> Result {
        if pthread_mutex_trylock(mutex) != 0 {
            spinAndLock(mutex)
        }
        defer { pthread_mutex_unlock(mutex) }
        return body(&value.pointee)
    }

    /// Like ``withLock(_:)``, but returns `nil` immediately if another thread holds the lock.
    @inlinable
    package borrowing func withLockIfAvailable<Result>(_ body: (inout Value) -> Result) -> Result? {
        guard pthread_mutex_trylock(mutex) == 0 else { return nil }
        defer { pthread_mutex_unlock(mutex) }
        return body(&value.pointee)
    }
}

/// Each attempt takes the mutex's cache line away from the holder, so the pauses between the attempts grow.
@usableFromInline
func spinAndLock(_ mutex: UnsafeMutablePointer<pthread_mutex_t>) {
    let attemptsMax = 24
    for attempt in 1...attemptsMax {
        pauseSpinning(count: attempt)
        if pthread_mutex_trylock(mutex) == 0 {
            return
        }
    }
    pthread_mutex_lock(mutex)
}
