/// Runs one operation for each of many keys of a cache, in concurrent tasks.
package struct ConcurrentLoads: Sendable {
    /// The number of keys that the cache's loader takes in one call.
    private let batchSize: Int

    package init(of cache: CacheDescriptor) {
        batchSize = cache.loader?.batchSize ?? 1
    }

    /// Runs an operation for each of `count` keys, with the concurrency that ``LoadLimiter`` allows.
    /// - Parameters:
    ///   - deadline: A monotonic time in nanoseconds. An operation starts only if the time left is more than twice the duration of the
    ///     slowest operation so far.
    ///   - operation: The operation, which receives the index of a key.
    /// - Returns: The results with their indices, in no particular order.
    package func run<Output: Sendable>(
        count: Int,
        until deadline: Int64 = .max,
        _ operation: @escaping @Sendable (Int) async throws -> Output
    ) async throws -> [(Int, Output)] {
        try await withThrowingTaskGroup(of: (Int, Result<Output, any Error>, elapsed: Int64).self) { group in
            var limiter = LoadLimiter(count: count, batch: batchSize)
            var results: [(Int, Output)] = []
            var slowest: Int64 = 0
            results.reserveCapacity(count)
            var refusal: (any Error)?
            while true {
                while slowest == 0 || ClusterClock.monotonicNanoseconds &+ 2 * slowest < deadline, let index = limiter.start() {
                    group.addTask {
                        let startedAt = ClusterClock.monotonicNanoseconds
                        let result: Result<Output, any Error>
                        do {
                            result = .success(try await operation(index))
                        } catch {
                            result = .failure(error)
                        }
                        return (index, result, ClusterClock.monotonicNanoseconds - startedAt)
                    }
                }
                guard let (index, result, elapsed) = try await group.next() else { break }
                slowest = max(slowest, elapsed)
                switch result {
                case .success(let found):
                    results.append((index, found))
                    limiter.ended()
                case .failure(let error as any CodedError) where error.kind == .overloaded:
                    refusal = error
                    limiter.ended(refused: index)
                case .failure(let error):
                    throw error
                }
            }
            if limiter.remainingCount > 0, let refusal {
                throw refusal
            }
            return results
        }
    }
}
