internal import Logging
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Answers the requests of other peers on their connection's event loop. A store hit needs neither task nor copy: the value goes from the
/// store into the outgoing frame. What may take long is done in a task: loads, acks, large values, and what asks the replicator's machines.
final class RequestServer: PeerRequestHandler {
    let peer: LocalPeer
    /// Requests of one connection that wait for acks, each in a task.
    private static let tasksPerPeerMax = 4096

    /// Keys of one connection's requests that wait for loads.
    private static let waitersPerPeerMax = 65_536

    /// Requests of one connection that are answered in a task because they take long, not because they wait.
    private static let besidePerPeerMax = 256

    private struct Load {
        let cache: UntypedCache
        var waiter: WaiterID
    }
    private struct LeaseID: Hashable {
        let cache: CacheIndex
        let number: UInt64
    }
    /// The right of a caller to load a key.
    private struct Lease {
        let cache: UntypedCache
        /// That it got it with.
        let request: UInt64
    }
    /// What waits on behalf of one connection.
    private struct Caller {
        var taskCount = 0
        var besideCount = 0
        var waiterCount = 0
        var leases: [LeaseID: Lease] = [:]
        /// Loads by request and ticket, so that giving up can release them. A batch waits for many; so does an id that is used twice.
        var loads: [UInt64: [UInt64: Load]] = [:]
        var lastTicket: UInt64 = 0

        mutating func enter(_ load: Load, _ request: UInt64) -> UInt64? {
            guard waiterCount < RequestServer.waitersPerPeerMax else { return nil }
            waiterCount += 1
            lastTicket += 1
            loads[request, default: [:]][lastTicket] = load
            return lastTicket
        }

        mutating func leave(_ request: UInt64, _ ticket: UInt64) {
            waiterCount -= 1
            loads[request]?[ticket] = nil
            if loads[request]?.isEmpty == true { loads[request] = nil }
        }
    }
    private let callers = Lock<[ConnectionID: Caller]>([:])
    /// Caches of others that are unknown or different here and have been logged, by the public hash of their names.
    private let named = Lock<Set<UInt64>>([])
    private static let namedMax = 64

    init(peer: LocalPeer) { self.peer = peer }

    // MARK: PeerRequestHandler

    func handle(_ request: WireRequest, on connection: PeerConnection) {
        let reply = Reply(id: request.id, connection: connection)
        switch request.kind {
        case .get: handleKeys(request, reply, isForOwner: !request.flags.contains(.fallback))
        case .getMany, .setMany, .set, .remove, .removeOlder, .look, .change, .keys: handleKeys(request, reply, isForOwner: true)
        case .apply, .inspect, .fill, .outdate: handleKeys(request, reply, isForOwner: false)
        case .lock, .validate: handleKeys(request, reply, isForOwner: true)
        case .unlock: handleKeys(request, reply, isForOwner: false)
        case .read, .store: handleVote(request, reply)
        case .claim, .pull, .compare, .seal: handleSlots(request, connection)
        case .clearCache: clear(request, reply)
        case .removeTags: removeTags(request, reply)
        case .introduce: introduced(request, connection)
        case .readClock:
            var response = WireResponse(id: request.id, status: .ok)
            response.copiedThrough = peer.copies.copiedThrough
            connection.respond(response)
        case .status: tellStatus(request, reply)
        case .outdateBuckets: outdateBuckets(request, reply)
        case .owe: owe(request, reply)
        case .renewLease: renewLease(reply)
        case .noteReads: noteReads(request, reply)
        case .everywhere: compareEverywhere(request, reply)
        }
    }

    /// Empties a cache.
    private func clear(_ request: WireRequest, _ reply: Reply) {
        guard peer.clock.accepts(request.stamp) else { return reply.refuse(.clockSkew) }
        guard request.tags.isEmpty else { return removeLegacyTags(request, reply) }
        let cache = peer.cache(named: request.cache)
        cache?.clearHere(upTo: request.stamp)
        // Peers tell their other regions themselves, and observers have none.
        if let cache, reply.connection.role == .observer, !request.flags.contains(.elsewhere) {
            peer.regions?.cleared(cache, upTo: request.stamp, peer, isAsked: true)
        }
        // Whoever joined under another placement may have asked this peer for what it holds before this request came.
        let digest = peer.table.routing.digest
        guard request.placement == 0 || request.placement == digest else { return reply.refuse(.notOwner, digest: digest) }
        guard let cache else { return reply.send(.ok) }
        cache.clearTier(upTo: request.stamp) { reply.send(.ok) }
    }

    /// - Parameter isForOwner: only the owner of a key does what is asked.
    private func handleKeys(_ request: WireRequest, _ reply: Reply, isForOwner: Bool) {
        let connection = reply.connection
        guard let cache = peer.cache(named: request.cache) else {
            warn(of: request, connection, "another peer uses a cache that is not registered here; register the same caches on all peers")
            return reply.refuse(.noLoader)
        }
        // Plain bytes do not begin with a version.
        guard cache.takes(types: request.type), !(isForOwner && request.type == 0 && cache.types.isVersioned) else {
            warn(
                of: request, connection, "another peer uses other types for a cache; give the new one another name, and set its `replaces`")
            return reply.refuse(.incompatible)
        }
        guard !isForOwner || peer.life.speaksAsOwner else { return reply.refuse(.notOwner, digest: peer.table.routing.digest) }
        let request = CacheRequest(wire: request, cache: cache, hash: cache.secret.hash(request.key), connection: connection)
        if deferIfLocked(request) { return }
        switch request.wire.kind {
        case .lock, .unlock, .validate: answerLocking(request)
        case .apply: apply(request)
        case .inspect: inspect(request)
        case .fill: fill(request)
        case .keys: list(request)
        case .outdate: outdate(request)
        // The removal comes from a peer that the deploy which makes the cache strict has not reached yet.
        default: if cache.votes == nil || request.wire.kind == .removeOlder { answer(request) } else { answerLoad(request) }
        }
    }

    func cancelled(requestID: UInt64, on connection: PeerConnection) {
        let (loads, leases) = callers.withLock { callers in
            let leases = callers[connection.id]?.leases.filter { $0.value.request == requestID } ?? [:]
            for lease in leases.keys { callers[connection.id]?.leases[lease] = nil }
            return (callers[connection.id]?.loads.removeValue(forKey: requestID), leases)
        }
        abandon(loads)
        abandon(leases)
    }

    func invalidated(_ invalidation: WireInvalidation, by other: PeerID) { peer.coherence.received(invalidation, from: other) }

    func closed(_ connection: PeerConnection) {
        peer.tagForwarder.closed(connection)
        let caller = callers.withLock { $0.removeValue(forKey: connection.id) }
        for (_, loads) in caller?.loads.sorted(by: { $0.key < $1.key }) ?? [] { abandon(loads) }
        abandon(caller?.leases ?? [:])
        guard !connection.hasEndedInOrder else { return }
        peer.coherence.closed(to: connection.peer)
        peer.copies.lost(to: connection.peer, peer)
    }

    // MARK: Loads

    /// Joins a load on behalf of a remote caller.
    /// - Parameters:
    ///   - known: the highest stamp that the caller knows of.
    ///   - offers: the caller would load the key itself.
    ///   - isLate: not on the connection's event loop: the connection may have been closed. ``meet(_:)`` came before.
    func joinLoad(
        _ key: HashedKey, of cache: UntypedCache, known: Stamp = .zero, for reply: Reply, offers: Bool = false, isLate: Bool = false,
        _ answer: @escaping SingleFlight.Waiter
    ) {
        let connection = reply.connection.id, request = reply.id
        if !isLate { meet(reply.connection) }
        let entered = callers.withLock { $0[connection]?.enter(Load(cache: cache, waiter: 0), request) ?? nil }
        guard let ticket = entered else { return answer(.refused) }
        let waiter = cache.joinLoad(key, known: known, offers: offers) { result in
            let isThere = self.callers.withLock { callers in
                let isThere = callers[connection]?.loads[request]?[ticket] != nil
                callers[connection]?.leave(request, ticket)
                if isThere, case .lease(let lease) = result {
                    callers[connection]?.leases[LeaseID(cache: cache.index, number: lease.number)] = Lease(cache: cache, request: request)
                }
                return isThere
            }
            // The next one loads if this one has given up or its connection has closed.
            if !isThere, case .lease(let lease) = result { return cache.loads.abandon(lease.number) }
            answer(result)
        }
        let isThere = callers.withLock { callers in
            guard callers[connection]?.loads[request]?[ticket] != nil else { return false }
            callers[connection]?.loads[request]?[ticket]?.waiter = waiter
            return true
        }
        // It has been answered, or the caller has given up meanwhile.
        if !isThere { cache.loads.abandon(waiter, isHolder: false) }
    }

    /// Makes room for what waits on behalf of a connection, until it closes. On its event loop.
    func meet(_ connection: PeerConnection) {
        callers.withLock { if $0[connection.id] == nil { $0[connection.id] = Caller() } }
    }

    /// Notes that a task loads for a request, on the connection's event loop: it may be cancelled before the first load begins. Nil: too much waits.
    func enter(_ cache: UntypedCache, for reply: Reply) -> UInt64? {
        meet(reply.connection)
        return callers.withLock { $0[reply.connection.id]?.enter(Load(cache: cache, waiter: 0), reply.id) ?? nil }
    }

    /// The caller has neither given up nor gone.
    func isAwaited(_ ticket: UInt64, for reply: Reply) -> Bool {
        callers.withLock { $0[reply.connection.id]?.loads[reply.id]?[ticket] != nil }
    }

    func leave(_ ticket: UInt64, for reply: Reply) { callers.withLock { $0[reply.connection.id]?.leave(reply.id, ticket) } }

    private func abandon(_ loads: [UInt64: Load]?) {
        for (_, load) in loads?.sorted(by: { $0.key < $1.key }) ?? [] { load.cache.loads.abandon(load.waiter) }
    }

    private func abandon(_ leases: [LeaseID: Lease]) {
        for (id, lease) in leases.sorted(by: { $0.key.number < $1.key.number }) { lease.cache.loads.abandon(id.number) }
    }

    /// A caller has ended its lease.
    /// - Returns: the loads that it belongs to: the cache may have been registered anew since. Nil: the connection has no such lease.
    func takeBack(_ number: UInt64, of cache: UntypedCache, _ connection: ConnectionID) -> SingleFlight? {
        let id = LeaseID(cache: cache.index, number: number)
        return callers.withLock { $0[connection]?.leases.removeValue(forKey: id) }?.cache.loads
    }

    // MARK: Bounds and refusals

    /// Logs each name once, with the first peer that used it, and ``namedMax`` names at most. Expected while a deploy adds a cache.
    private func warn(of request: WireRequest, _ connection: PeerConnection, _ message: Logger.Message) {
        guard named.withLock({ $0.count < Self.namedMax && $0.insert(publicHash(request.cache)).inserted }) else { return }
        peer.logger.warning(
            message,
            metadata: [
                LogKey.cache.rawValue: "\(String(decoding: request.cache, as: UTF8.self))", LogKey.peer.rawValue: "\(connection.peer)",
                LogKey.address.rawValue: "\(connection.record.address)",
            ])
    }

    /// Answers a request in a task, as it may wait; refused when too much waits already.
    /// - Parameter tasks: nil: those of the peer.
    /// - Returns: false: it was refused.
    @discardableResult
    func start(_ reply: Reply, in tasks: TaskOwner? = nil, _ body: @escaping @Sendable () async -> Void) -> Bool {
        let isEntered = callers.withLock { callers in
            guard callers[reply.connection.id, default: Caller()].taskCount < Self.tasksPerPeerMax else { return false }
            callers[reply.connection.id, default: Caller()].taskCount += 1
            return true
        }
        guard isEntered else {
            reply.refuse(.overloaded)
            return false
        }
        // Without effect when the connection has been closed.
        let leave = { @Sendable in self.callers.withLock { $0[reply.connection.id]?.taskCount -= 1 } }
        let started = (tasks ?? peer.tasks).start {
            await body()
            leave()
        }
        if started == nil {
            leave()
            reply.refuse(peer.tasks.isStopped ? .shuttingDown : .overloaded)
        }
        return started != nil
    }

    /// Does something in a task that takes long; here and now, when too many do already: neither loads that wait nor a busy connection
    /// may keep a peer from claims.
    func beside(_ connection: PeerConnection, _ body: @escaping @Sendable () -> Void) {
        let isEntered = callers.withLock { callers in
            guard callers[connection.id, default: Caller()].besideCount < Self.besidePerPeerMax else { return false }
            callers[connection.id, default: Caller()].besideCount += 1
            return true
        }
        guard isEntered else { return body() }
        let started = peer.tasks.start {
            body()
            self.callers.withLock { $0[connection.id]?.besideCount -= 1 }
        }
        if started != nil { return }
        callers.withLock { $0[connection.id]?.besideCount -= 1 }
        body()
    }
}

extension Duration {
    /// Saturates.
    init(milliseconds: UInt64) { self = .milliseconds(Int64(clamping: milliseconds)) }
}

/// What another peer asks of one cache. Its bytes are borrowed: they are gone when the request has been handled. ``key`` and ``reply`` may stay.
struct CacheRequest {
    let wire: WireRequest
    let cache: UntypedCache
    let hash: UInt64
    let connection: PeerConnection

    var view: KeyView { KeyView(bytes: wire.key, hash: hash) }
    /// A copy.
    var key: HashedKey { HashedKey(bytes: Array(wire.key), hash: hash) }
    var reply: Reply { Reply(id: wire.id, connection: connection) }
    /// Whether the answer carries the value's tags. Peers of commit a5176cb only get them on request.
    var wantsTags: Bool { wire.flags.contains(.tags) || !connection.record.hasLegacyTags }
    /// Whether the caller keeps a near copy and can be told of changes: nobody calls observers.
    var keepsNear: Bool { wire.flags.contains(.near) && connection.role == .peer }
}

/// Where the answer to a request goes. From any thread; once.
struct Reply: Sendable {
    /// Of the request; 0: nobody waits.
    let id: UInt64
    let connection: PeerConnection

    /// - Parameters:
    ///   - digest: of this peer's placement, when that is the reason.
    ///   - miss: why nothing is held.
    func refuse(_ status: ResponseStatus, digest: UInt64 = 0, miss: MissReason? = nil) {
        guard id != 0 else { return }
        var response = WireResponse(id: id, status: status)
        response.placement = digest
        response.miss = miss?.wire
        connection.respond(response)
    }

    func send(
        _ status: ResponseStatus, stamp: Stamp = .zero, near: UInt64 = 0, turn: UInt64 = 0, isUnsure: Bool = false, version: UInt64 = 0
    ) {
        guard id != 0 else { return }
        var response = WireResponse(id: id, status: status)
        response.stamp = stamp
        response.near = near
        if turn != 0 { response.turn = turn }
        if isUnsure { response.isUnsure = true }
        response.sourceVersion = version
        connection.respond(response)
    }

    /// Answers with a value, in chunks when it is large.
    /// - Parameters:
    ///   - lease: the caller is to load the key itself, and this is the value that it replaces: the number of its lease.
    ///   - tags: of the value, if they were asked for.
    ///   - miss: why the value was not held when it was asked for.
    ///   - version: sent as the response's `sourceVersion`.
    ///   - hasRoom: false: a large one waits for its turn.
    func send(
        _ value: ByteBuffer, stamp: Stamp = .zero, ttlMilliseconds: UInt64? = nil, near: UInt64 = 0, turn: UInt64 = 0, lease: UInt64? = nil,
        tags: ValueTags = .empty, miss: MissReason? = nil, version: UInt64 = 0, hasRoom: Bool = false
    ) {
        guard hasRoom || value.readableBytes <= WireLimits.chunkBytes else {
            return connection.whenRoom(for: value.readableBytes, answering: id, isKept: true) {
                send(
                    value, stamp: stamp, ttlMilliseconds: ttlMilliseconds, near: near, turn: turn, lease: lease, tags: tags, miss: miss,
                    version: version, hasRoom: true)
                connection.giveBack(room: value.readableBytes)
            }
        }
        var response = WireResponse(id: id, status: lease == nil ? .ok : .load)
        response.lease = lease ?? 0
        response.sourceVersion = version
        response.miss = miss?.wire
        response.stamp = stamp
        response.ttlMilliseconds = ttlMilliseconds
        response.near = near
        if turn != 0 { response.turn = turn }
        tags.bytes.withUnsafeBytes { tags in
            response.tags = tags
            guard value.readableBytes <= WireLimits.chunkBytes else {
                response.chunkedBytes = UInt64(value.readableBytes)
                return connection.respond(response, large: value)
            }
            value.withUnsafeReadableBytes { bytes in
                response.value = bytes
                connection.respond(response)
            }
        }
    }

    /// The tags for an answer that the caller only reads. A legacy caller gets none, because it would see a miss if they did not fit.
    func tagsToReport(_ tags: ValueTags) -> ValueTags { connection.record.hasLegacyTags ? .empty : tags }

    /// Answers with what a load brought.
    func send(_ result: LoadResult, of cache: UntypedCache, near: UInt64 = 0, miss: MissReason? = nil) {
        switch result {
        case .value(let loaded):
            guard loaded.bytes.readableBytes <= connection.limits.valueBytesMax else { return send(.valueTooLarge) }
            send(
                loaded.bytes, stamp: loaded.stamp, ttlMilliseconds: loaded.ttlMilliseconds, near: near, tags: tagsToReport(loaded.tags),
                miss: miss)
        case .absent:
            var response = WireResponse(id: id, status: .absent)
            response.miss = miss?.wire
            if id != 0 { connection.respond(response) }
        case .tooLong: send(.valueTooLarge)
        case .unsettled: refuse(.notOwner, digest: cache.peer.table.routing.digest)
        case .refused:
            cache.counters.add(.loadsRefused)
            refuse(.overloaded)
        case .lease(let lease):
            let old = lease.old
            send(
                old?.bytes ?? ByteBuffer(), stamp: old?.stamp ?? .zero, ttlMilliseconds: old.map { $0.ttlMilliseconds ?? .max - 1 },
                lease: lease.number, tags: old?.tags ?? .empty, miss: miss)
        case .failed(let error):
            var response = WireResponse(id: id, status: ResponseStatus(error))
            var text = if let error = error as? PeerCacheError, error.code == .loadTimedOut { error.message } else { "\(error)" }
            text.withUTF8 { bytes in
                response.message = UnsafeRawBufferPointer(
                    bytes.count > WireLimits.messageBytesMax ? .init(rebasing: bytes.prefix(WireLimits.messageBytesMax)) : bytes)
                connection.respond(response)
            }
        }
    }
}

extension ResponseStatus {
    /// How an error of a load is told to a remote caller.
    init(_ error: any Error) {
        switch (error as? PeerCacheError)?.code {
        case .overloaded: self = .overloaded
        case .loadTimedOut: self = .timedOut
        case .shuttingDown: self = .shuttingDown
        default: self = .loadFailed
        }
    }
}
