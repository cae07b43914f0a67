/// Invalidates a key in a cache's other versions after this process has written it, because they would keep the value from before.
package struct OtherVersions: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let links: CacheLinks
    private let pendingRemovals: PendingRemovals
    package let node: CacheLinks.Node

    init(cache: CacheDescriptor, services: PeerServices) {
        self.cache = cache
        cluster = services.cluster
        links = services.links
        pendingRemovals = services.pendingRemovals
        node = services.links.node(cache.baseName)
    }

    /// Runs a write, and then invalidates its keys in the other versions. A cache without such versions pays for two atomic loads.
    /// - Parameters:
    ///   - keys: Evaluated after the write, and only if there are other versions.
    ///   - policy: The write's policy. A write that has a fallback only saves work, so it implies no change of the data source.
    @inline(__always)
    package func invalidating<Result>(
        _ keys: @autoclosure () -> [[UInt8]],
        afterWriteWaiting policy: WaitPolicy = .untilTimeout,
        _ write: () async throws -> Result
    ) async rethrows -> Result {
        do {
            let result = try await write()
            if !policy.hasFallback, noteWrite() {
                await invalidate(keys())
            }
            return result
        } catch {
            // A write that has failed may still have taken effect.
            if !policy.hasFallback {
                queueInvalidation(of: keys())
            }
            throw error
        }
    }

    /// Runs a write of a strict cache, and then removes the key from the other versions. Unlike an invalidation, that must succeed.
    func removing(_ key: HashedKey, after write: () async throws -> WriteReceipt) async throws -> WriteReceipt {
        let deadline = ClusterClock.monotonicNow + cluster.callTimeout
        let receipt: WriteReceipt
        do {
            receipt = try await write()
        } catch {
            queueInvalidation(of: [key.bytes])
            throw error
        }
        guard noteWrite() else { return receipt }
        for other in links.otherVersions(of: cache) {
            do {
                let otherKey = other.descriptor.key(key.bytes)
                try await Deadline.limit(to: deadline) {
                    try await other.invalidator.removeWithDerivedValues(otherKey, waiting: .untilTimeout)
                }
            } catch {
                queueInvalidation(of: [key.bytes])
                try Task.checkCancellation()
                let message = "Cache \"\(cache.name)\": the key was written, but another version may still return its old value."
                throw EngineError(.indeterminate, cluster.explain(message), underlying: error)
            }
        }
        return receipt
    }

    /// Invalidates written keys in the background.
    package func queueInvalidation(of keys: @autoclosure () -> [[UInt8]]) {
        guard noteWrite() else { return }
        let keys = keys()
        for other in links.otherVersions(of: cache) {
            for key in keys {
                pendingRemovals.enqueue(.key(OwnedKey(cache: other.index, bytes: key)))
            }
        }
    }

    /// Returns whether there are other versions.
    private func noteWrite() -> Bool {
        node.noteChange()
        return node.hasOtherVersions
    }

    @inline(never)
    private func invalidate(_ keys: [[UInt8]]) async {
        for other in links.otherVersions(of: cache) {
            await other.invalidator.invalidate(keys)
        }
    }
}
