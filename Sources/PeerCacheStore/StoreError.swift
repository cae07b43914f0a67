/// An error from creating a store, or from registering or configuring a cache.
package enum StoreError: Error, Hashable, Sendable, CustomStringConvertible {
    case limitTooSmall(bytes: Int, minimum: Int)
    case invalidShards(count: Int, max: Int)
    case tooManyCaches(max: Int)
    case cacheNameTooLong(bytes: Int, max: Int)
    case tooManyQuotas(max: Int)
    /// Memory that cannot be evicted has used up the limit.
    case noRoom(bytes: Int, limit: Int)
    /// The operating system refused to provide address space or memory.
    case noMemory(bytes: Int)

    package var description: String {
        switch self {
        case .limitTooSmall(let bytes, let minimum):
            "memory limit is \(bytes) bytes; the smallest allowed is \(minimum) bytes"
        case .invalidShards(let count, let max):
            "shard count is \(count); this memory limit requires a power of two in 1...\(max)"
        case .tooManyCaches(let max):
            "too many caches: a store registers at most \(max)"
        case .tooManyQuotas(let max):
            "too many quotas: at most \(max) caches can have a quota"
        case .cacheNameTooLong(let bytes, let max):
            "cache name has \(bytes) bytes of UTF-8; the maximum is \(max)"
        case .noMemory(let bytes):
            "failed to allocate \(bytes) bytes of memory or address space"
        case .noRoom(let bytes, let limit):
            "no room for \(bytes) bytes within the memory limit of \(limit) bytes"
        }
    }
}
