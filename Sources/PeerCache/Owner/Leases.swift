internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// The right to load a key, which its owner gives to one caller for all who wait there. The caller ends it with ``UntypedCache/end(_:of:_:)``.
struct LoadLease: Sendable {
    enum Lender: Sendable {
        /// This peer owns the key.
        case here
        case at(PeerID)
        /// The owner does not answer: nobody waits for the result, and it is not stored.
        case nobody
    }
    /// How it ended.
    enum End: Sendable {
        case loaded(ErasedLoader.Result)
        case failed(any Error)
        /// The value is too long for the owner.
        case tooLong
        /// The caller was cancelled, or its connection broke.
        case gone
    }
    var lender: Lender
    /// The owner's.
    var number: UInt64 = 0
    /// The value that is to be replaced.
    var old: Found?
    /// Why nothing was held, as its owner says; nil: this peer knows.
    var miss: MissReason?
}

extension LoadLease {
    init(_ response: PeerResponse, of owner: PeerID) {
        self.init(
            lender: .at(owner), number: response.lease, old: response.ttlMilliseconds.map { _ in Found(response, source: .peer) },
            miss: response.miss.map { MissReason($0) })
    }
}

/// Loads in the caller's process: under a lease of the key's owner, or because that does not answer.
extension UntypedCache {
    /// Loads here what a silent owner cannot; shared by the callers of this process and not stored: the owner may have stored something newer.
    /// - Parameter offers: the caller loads the key itself.
    func loadHere(_ key: HashedKey, offers: Bool = false) async throws -> ReadOutcome {
        if offers { return .lease(LoadLease(lender: .nobody)) }
        guard let loader else {
            // Others may hold the key, and nobody is asked any more.
            if peer.tasks.isStopped { throw PeerCacheError(.shuttingDown, "the peer has stopped") }
            return .found(nil)
        }
        return .found(try await load(key, by: loader, LoadKey(cache: index.value, bytes: key.bytes), replacing: nil))
    }

    /// Loads a key whose owner has no loader, and gives the owner the result: it stores it, and those who wait there get it.
    func load(_ key: HashedKey, under lease: LoadLease) async throws -> Found? {
        guard let loader else {
            _ = await end(lease, of: key, .gone)
            return nil
        }
        let brought = Lock<ErasedLoader.Result?>(nil)
        do {
            // With a key of its own, as the lease is this caller's alone.
            let loadKey = LoadKey(cache: index.value, bytes: key.bytes, placement: lease.number)
            let found = try await load(key, by: loader, loadKey, replacing: lease.old) { result in brought.withLock { $0 = result } }
            _ = await end(lease, of: key, brought.withLock { $0 }.map { .loaded($0) } ?? .gone)
            return found
        } catch {
            // If its loader did not run to its end, this caller has not failed: the next one loads.
            let end: LoadLease.End = peer.loaders.isStopped ? .gone : LoadLease.End(error)
            guard let standIn = await self.end(lease, of: key, end) else { throw error }
            return standIn
        }
    }

    private func load(
        _ key: HashedKey, by loader: ErasedLoader, _ loadKey: LoadKey, replacing old: Found?,
        _ brings: @escaping @Sendable (ErasedLoader.Result?) -> Void = { _ in }
    ) async throws -> Found? {
        counters.add(.fallbackLoads)
        let depth = LoadContext.currentDepth
        let miss = localMiss(of: key, loadKey) { stamp in
            await self.loadUnstored(key, by: loader, stamp: stamp, callerDepth: depth, replacing: old, brings)
        }
        guard case .found(let found) = try result(of: await fallbackLoads.load(miss)) else { return nil }
        return found
    }

    /// Calls the loader in the current task and does not store its result.
    /// - Parameters:
    ///   - callerDepth: the ``LoadContext/depth`` of the read that caused the load.
    ///   - brings: receives the loader's result.
    func loadUnstored(
        _ key: HashedKey, by loader: ErasedLoader, stamp: Stamp, callerDepth: Int = LoadContext.currentDepth, replacing old: Found? = nil,
        _ brings: (ErasedLoader.Result?) -> Void = { _ in }
    ) async -> LoadResult {
        await take(key, stamp, recalls: recalls, since: ClusterClock.monotonicNanoseconds, fill: { _ in false }) {
            let context = LoadContext(depth: callerDepth + 1)
            let result = try await context.run { try await traced(loader, key.bytes, loader.comparesOld ? old : nil) }
            brings(result)
            return result
        }
    }

    /// What a load means to a read of this process. Nil: another one is to be made.
    /// - Throws: what it failed with.
    func result(of load: LoadResult) throws -> ReadOutcome? {
        switch load {
        case .value(let loaded):
            .found(
                Found(
                    bytes: loaded.bytes, object: loaded.object, stamp: loaded.stamp,
                    ttlMilliseconds: loaded.ttlMilliseconds, source: .loaded, isCacheable: loaded.isStored, tags: loaded.tags))
        case .absent: .found(nil)
        case .lease(let lease): .lease(lease)
        case .tooLong, .unsettled: nil
        case .refused: throw PeerCacheError(.overloaded, "cache \"\(name)\": \(TooManyLoads())", underlying: TooManyLoads())
        case .failed(let error): throw error
        }
    }

    /// Tells the key's owner how a lease ended, and waits until the value is stored.
    /// - Returns: what stands in for a loader that failed.
    func end(_ lease: LoadLease, of key: HashedKey, _ end: LoadLease.End) async -> Found? {
        let fence = invalidationFence(for: key)
        return await report(end, of: lease, key).flatMap { isInvalidated($0, of: key, by: fence) ? nil : $0 }
    }

    private func report(_ end: LoadLease.End, of lease: LoadLease, _ key: HashedKey) async -> Found? {
        let known = lease.old?.stamp ?? .zero
        switch lease.lender {
        case .nobody: return end.isFailure && !peer.pendingRemovals.covers(key, of: self) ? await consistency.expired(key) : nil
        case .here:
            if end.isGone {
                loads.abandon(lease.number)
                return nil
            }
            return await withCheckedContinuation { continuation in
                let isAwaited = loads.deliver(end, by: lease.number) {
                    continuation.resume(returning: $0.hasFailed ? self.standIn(key, known: known) : nil)
                }
                if !isAwaited { continuation.resume(returning: end.isFailure ? standIn(key, known: known) : nil) }
            }
        case .at(let owner):
            let end = end.limited(to: peer.valueBytesMax), message = LeaseMessage(end, self, key)
            // A cancelled task gets no answers.
            if Task.isCancelled {
                if !post(message, key, lease, to: owner) { _ = post(LeaseMessage(.gone, self, key), key, lease, to: owner) }
                return nil
            }
            let answer = await peer.call(owner, patience: peer.requestPatience, large: message.content.large) { id, milliseconds, frames in
                withRequest(message, key, lease.number, replacing: known) { request in
                    (request.id, request.deadlineMilliseconds) = (id, milliseconds)
                    frames.append(request)
                }
            }
            // Others must not wait for what did not get there. If it was taken after all, the owner has forgotten the lease by then.
            switch answer {
            case .success(let response) where response.status == .valueTooLarge:
                _ = post(LeaseMessage(.tooLong, self, key), key, lease, to: owner)
            case .success(let response) where response.status == .overloaded:
                _ = post(LeaseMessage(.gone, self, key), key, lease, to: owner)
            case .failure: _ = post(LeaseMessage(.gone, self, key), key, lease, to: owner)
            case .success: break
            }
            guard end.isFailure else { return nil }
            guard case .success(let response) = answer else { return await consistency.expired(key) }
            return response.status == .ok ? Found(response, source: .peer) : nil
        }
    }

    /// Tells the owner without waiting for an answer. False: it cannot be sent.
    private func post(_ message: LeaseMessage, _ key: HashedKey, _ lease: LoadLease, to owner: PeerID) -> Bool {
        peer.directory.connection(to: owner)?.post(large: message.content.large) { id, frames in
            withRequest(message, key, lease.number, replacing: lease.old?.stamp ?? .zero) { request in
                request.id = id
                frames.append(request)
            }
        } ?? false
    }

    /// What a caller whose loader failed gets in its place.
    func standIn(_ key: HashedKey, known: Stamp) -> Found? {
        guard case .value(let found) = holder.recall(key, known: known) else { return nil }
        if found.ttlMilliseconds == 0 { counters.add(.expiredHits) }
        return found
    }

    private func withRequest(
        _ message: LeaseMessage, _ key: HashedKey, _ number: UInt64, replacing old: Stamp, _ body: (inout WireRequest) -> Void
    ) {
        withRequest(.fill, about: key.bytes, bringing: message.content) { request in
            request.flags.formUnion(message.flags)
            (request.lease, request.stamp) = (number, old)
            body(&request)
        }
    }
}

// MARK: On the wire

/// The end of a lease as a request: content that is to be stored, and flags that say what else it means.
private struct LeaseMessage: Sendable {
    var content: Content
    var flags = RequestFlags.none

    init(_ end: LoadLease.End, _ cache: UntypedCache, _ key: HashedKey) {
        switch end {
        case .loaded(let result):
            if let value = result.value {
                content = .value(value.bytes, ttl: cache.ttl(result.ttl, key.hash), isFill: true, tags: result.tags)
            } else {
                let ttl = result.ttl ?? cache.options.absentFor
                content = ttl > .zero ? .absence(ttl: ttl) : .tombstone()
            }
            if !result.isStored { flags = .unstored }
        case .failed(let error):
            content = .value(ByteBuffer(string: String("\(error)".prefix(WireLimits.messageBytesMax / 4))), ttl: nil, isFill: false)
            flags = .failed
        case .tooLong: (content, flags) = (.tombstone(), [.failed, .unstored])
        case .gone: (content, flags) = (.tombstone(), .failed)
        }
    }
}

/// What a caller's loader threw, as its text came from another peer.
struct CallersError: Error, CustomStringConvertible {
    let description: String
}

extension LoadLease.End {
    var isGone: Bool { if case .gone = self { true } else { false } }
    var isFailure: Bool { if case .failed = self { true } else { false } }

    /// Of the task that holds the lease. Whoever was cancelled, or found too many loaders running, has not failed: the next caller loads.
    init(_ error: any Error) {
        let hasNotRun = Task.isCancelled || error is CancellationError || (error as? PeerCacheError)?.underlying is TooManyLoads
        self = hasNotRun ? .gone : .failed(error)
    }

    init(_ request: WireRequest) {
        let hasNoValue = request.flags.contains(.tombstone), isStored = !request.flags.contains(.unstored)
        if request.flags.contains(.failed) {
            self =
                hasNoValue
                ? isStored ? .gone : .tooLong : .failed(CallersError(description: String(decoding: request.value, as: UTF8.self)))
            return
        }
        self = .loaded(
            ErasedLoader.Result(
                value: hasNoValue ? nil : (ByteBuffer(bytes: request.value), nil),
                ttl: request.ttlMilliseconds.map(Duration.init(milliseconds:)), isStored: isStored,
                tags: ValueTags(request.tags) ?? .empty))
    }

    func limited(to valueBytesMax: Int) -> Self {
        guard case .loaded(let result) = self, let value = result.value, value.bytes.readableBytes > valueBytesMax else { return self }
        return result.isStored ? .tooLong : .gone
    }
}

extension RequestServer {
    /// A caller tells how its lease to load a key ended.
    func fill(_ request: CacheRequest) {
        let (cache, key, reply) = (request.cache, request.key, request.reply)
        let known = request.wire.stamp, end = LoadLease.End(request.wire), number = request.wire.lease
        guard let loads = takeBack(number, of: cache, reply.connection.id) else { return reply.send(.forgotten) }
        if end.isGone {
            loads.abandon(number)
            return reply.send(.ok)
        }
        let isAwaited = loads.deliver(end, by: number) { result in
            guard result.hasFailed else { return reply.send(.ok) }
            guard let found = cache.standIn(key, known: known) else { return reply.send(.loadFailed) }
            reply.send(found.bytes, stamp: found.stamp, ttlMilliseconds: found.ttlMilliseconds, tags: reply.tagsToReport(found.tags))
        }
        if !isAwaited { reply.send(.forgotten) }
    }
}
