internal import CPeerCacheThreadNumber

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Gives threads their own copies of an object that every request reads, so that they share neither a mutex nor a reference count.
///
/// `@unchecked Sendable` is safe because the pointer never changes, and each copy is accessed only under the mutex of its stripe.
struct ThreadCopies<Object: AnyObject & Sendable>: ~Copyable, @unchecked Sendable {
    /// This does not use ``Lock``, whose allocations could share cache lines with those of other stripes.
    private struct Stripe {
        let mutex: UnsafeMutablePointer<pthread_mutex_t>
        let object: UnsafeMutablePointer<Object?>

        func withLock<Result>(_ body: (inout Object?) -> Result) -> Result {
            pthread_mutex_lock(mutex)
            defer { pthread_mutex_unlock(mutex) }
            return body(&object.pointee)
        }
    }

    /// If there are more threads, some of them share a copy.
    private static var stripeCount: Int { 16 }
    /// A stripe fills two cache lines, because prefetchers fetch two lines at once.
    private static var stripeBytes: Int { 128 }
    private static var objectOffset: Int { MemoryLayout<pthread_mutex_t>.stride }

    private let memory: UnsafeMutableRawPointer

    init() {
        memory = .allocate(byteCount: Self.stripeCount * Self.stripeBytes, alignment: Self.stripeBytes)
        for index in 0..<Self.stripeCount {
            let start = memory + index * Self.stripeBytes
            let mutex = start.initializeMemory(as: pthread_mutex_t.self, to: pthread_mutex_t())
            pthread_mutex_init(mutex, nil)
            (start + Self.objectOffset).initializeMemory(as: Object?.self, to: nil)
        }
    }

    deinit {
        for index in 0..<Self.stripeCount {
            stripe(at: index).object.deinitialize(count: 1)
            pthread_mutex_destroy(stripe(at: index).mutex)
        }
        memory.deallocate()
    }

    /// The calling thread's copy.
    var current: Object? { currentStripe.withLock { $0 } }

    func setCurrent(_ object: Object) {
        currentStripe.withLock { $0 = object }
    }

    func removeAll() {
        for index in 0..<Self.stripeCount {
            stripe(at: index).withLock { $0 = nil }
        }
    }

    private var currentStripe: Stripe { stripe(at: Int(peercache_thread_number()) % Self.stripeCount) }

    private func stripe(at index: Int) -> Stripe {
        let start = memory + index * Self.stripeBytes
        return Stripe(
            mutex: start.assumingMemoryBound(to: pthread_mutex_t.self),
            object: (start + Self.objectOffset).assumingMemoryBound(to: Object?.self)
        )
    }
}
