/// Decides which inputs a build reloads before it uses them, and how long it waits for them (`protocol.md, "Dependencies"`).
///
/// A derived value expires with its inputs. Without renewal, a refreshed value would therefore expire at the same time as the value that it
/// replaces, and a value that is rebuilt from an expired input could not be stored.
package struct InputRenewal: Sendable {
    package enum Reason: Hashable, Sendable {
        /// The build replaces a fresh value in the background.
        case refresh
        /// The build replaces an expired value, which readers receive in the meantime.
        case revalidation
        /// Readers are waiting for the build, and its value must last long enough to be refreshed.
        case miss
    }

    /// How long renewals may delay a build that readers are waiting for.
    private static let missTimeout = Duration.milliseconds(100)
    /// How often a waiting build checks that readers still receive the value that it replaces.
    private static let pollInterval = Duration.milliseconds(50)

    package let reason: Reason
    private let key: HashedKey
    private let cache: UntypedCache
    private let reloadsFreshInputs: Bool
    private let start: Stamp
    private let deadline: Instant

    /// Returns `nil` if the build of this key uses its inputs as it finds them.
    init?(building key: HashedKey, in cache: UntypedCache) {
        guard cache.dependencyNode.hasInputs else { return nil }
        let old = cache.storedValue(key, orExpired: true)
        let reason: Reason
        if let old, old.ttlMilliseconds != 0 {
            reason = .refresh
        } else if old != nil, cache.options.softTimeout != nil, !cache.dependencyNode.supersededKeys.contains(key) {
            reason = .revalidation
        } else if cache.refreshPoint != nil {
            reason = .miss
        } else {
            return nil
        }
        // The other half of the timeout is left for the build itself.
        let longest = cache.options.loadTimeout / 2
        let timeout = reason == .miss ? min(Self.missTimeout, longest) : longest
        self.reason = reason
        self.key = key
        self.cache = cache
        reloadsFreshInputs = reason == .refresh || cache.refreshPoint != nil
        start = cache.cluster.makeStamp(above: .zero)
        deadline = Self.now + timeout
    }

    private static var now: Instant { Instant(nanoseconds: ClusterClock.monotonicNanoseconds) }

    /// Whether the build may still wait for its inputs. A background build may do so only while readers receive the old value, because they
    /// would otherwise wait for the build.
    private var mayWait: Bool {
        guard Self.now < deadline else { return false }
        guard reason != .miss else { return true }
        let servesExpiredValues = cache.options.softTimeout != nil
        return key.withView { cache.visitStored($0, upTo: 0, orExpired: servesExpiredValues) { _, _ in } }
    }

    /// Returns when the build must stop waiting for its inputs, or when the task is cancelled.
    fileprivate func waitForTimeout() async {
        while mayWait, !Task.isCancelled {
            let timeLeft = max(Duration.zero, deadline - Self.now)
            try? await ClusterClock.sleep(for: min(timeLeft, Self.pollInterval))
        }
    }

    /// Whether the build should wait for a reload of an input that it has read.
    func applies(to input: FoundValue) -> Bool {
        guard let left = input.ttlMilliseconds, input.stamp < start else { return false }
        // The remaining inputs have two thirds of their TTL left. They are old enough at the next refresh, and then expire together.
        let age = start.milliseconds - input.stamp.milliseconds
        let isOld = left == 0 || (reloadsFreshInputs && age > left / 2)
        return isOld && mayWait
    }
}

/// An owner's response to the request for a reload.
private enum ReloadOutcome: Sendable {
    /// The owner has ended or skipped the reload.
    case ended
    /// The caller must load the key.
    case lease(LoadLease)
    case unconfirmed
}

/// The input cache's side of a renewal.
extension UntypedCache {
    /// Returns the value that a build should use for an input. That is `found`, unless a reload is needed and succeeds in time.
    func renewedInput(_ found: FoundValue, of key: HashedKey, for recorder: InputRecorder) async -> FoundValue {
        guard loader != nil, let renewal = recorder.renewal, renewal.applies(to: found) else { return found }
        let hasEnded = await withTaskGroup(of: Bool.self, returning: Bool.self) { group in
            group.addTask {
                let outcome = await self.reloadAtOwner(key, replacing: found.stamp, callerCanLoad: false)
                guard case .ended = outcome else { return false }
                return true
            }
            group.addTask {
                await renewal.waitForTimeout()
                return false
            }
            let first = await group.next()
            group.cancelAll()
            return first ?? false
        }
        guard hasEnded else { return found }
        return await newestValue(of: key, since: found)
    }

    /// Renews an input that the build reads with `getOrLoad`. If the reload fails, this returns `found`.
    /// - Parameter load: Runs the caller's closure. It receives the old value.
    package func renewedInput(
        _ found: FoundValue,
        of key: HashedKey,
        renewal: InputRenewal,
        load: (FoundValue?) async throws -> LoadLease.Outcome
    ) async -> FoundValue {
        // The closure runs in the build's own task and cannot be timed out, so it must not delay a build that readers are waiting for.
        guard renewal.reason != .miss, renewal.applies(to: found) else { return found }
        switch await reloadAtOwner(key, replacing: found.stamp, callerCanLoad: true) {
        case .unconfirmed:
            return found
        case .ended:
            break
        case .lease(let lease):
            do {
                let outcome = try await load(lease.old)
                _ = await end(lease, of: key, outcome)
            } catch {
                _ = await end(lease, of: key, LoadLease.Outcome(error))
            }
        }
        return await newestValue(of: key, since: found)
    }

    /// Reads the key again instead of using a reload's result, so that all checks for concurrent invalidations apply.
    private func newestValue(of key: HashedKey, since found: FoundValue) async -> FoundValue {
        guard let renewed = try? await readCachedUncounted(key) else { return found }
        return renewed.stamp > found.stamp ? renewed : found
    }

    private func reloadAtOwner(_ key: HashedKey, replacing stamp: Stamp, callerCanLoad: Bool) async -> ReloadOutcome {
        guard let peer = cluster.routing.owner(key.hash) else { return .unconfirmed }
        if peer == cluster.me {
            let result = await loads.wait { joinReload(key, replacing: stamp, callerCanLoad: callerCanLoad, waiter: $0) }
            guard case .lease(let lease) = result else { return .ended }
            return .lease(lease)
        }
        let request = message(.reload(replacing: stamp, callerCanLoad: callerCanLoad), key: key.bytes)
        switch await cluster.call(peer, request, timeout: remoteLoadTimeout, failsIfUnresponsive: true) {
        case .absent:
            return .ended
        case .load(let number, let old, _):
            return .lease(LoadLease(grantor: .remote(peer), number: number, old: old))
        default:
            return .unconfirmed
        }
    }
}

extension CacheRequest {
    func serveReload(replacing stamp: Stamp, callerCanLoad: Bool) {
        let reply = self.reply
        let cache = self.cache
        let respond: SingleFlight.Waiter = { result in
            switch result {
            case .lease, .refused:
                cache.respond(reply, with: result)
            case .value, .absent, .tooLarge, .notServing, .failed:
                reply.send(.absent())
            }
        }
        callers.trackLoad(of: cache, for: reply, completion: respond) { waiter in
            cache.joinReload(key, replacing: stamp, callerCanLoad: callerCanLoad, waiter: waiter)
        }
    }
}
