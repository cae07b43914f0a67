#if canImport(Darwin)
internal import Darwin
#elseif canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#endif

/// A mutex whose memory is provided by a shard, so that the mutex can share a cache line with the state that it protects. The shard calls
/// ``initialize`` before the first use and ``destroy`` after the last.
struct NearLock {
    #if canImport(Darwin)
    typealias Storage = os_unfair_lock_s
    #else
    typealias Storage = pthread_mutex_t
    #endif

    private let storage: UnsafeMutablePointer<Storage>

    init(at address: UnsafeMutableRawPointer) {
        storage = address.assumingMemoryBound(to: Storage.self)
    }

    static func yield() {
        sched_yield()
    }

    #if canImport(Darwin)
    func initialize() {
        storage.initialize(to: os_unfair_lock_s())
    }

    func destroy() {
        storage.deinitialize(count: 1)
    }

    func lock() {
        os_unfair_lock_lock(storage)
    }

    func unlock() {
        os_unfair_lock_unlock(storage)
    }
    #else
    func initialize() {
        storage.initialize(to: pthread_mutex_t())
        let failure = pthread_mutex_init(storage, nil)
        // Trapping is acceptable, because this only runs when a store is created, and the store cannot work without its locks.
        precondition(failure == 0, "pthread_mutex_init: \(failure)")
    }

    func destroy() {
        pthread_mutex_destroy(storage)
    }

    func lock() {
        pthread_mutex_lock(storage)
    }

    func unlock() {
        pthread_mutex_unlock(storage)
    }
    #endif
}
