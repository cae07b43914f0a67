/// Tracks the work that this peer does on behalf of each connection: tasks, waits for loads, and load leases.
///
/// It bounds that work, and releases it when a caller cancels its request or disconnects.
package final class RemoteCallers: Sendable {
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
            guard waiterCount < RemoteCallers.waitersPerPeerMax else { return nil }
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
    /// By the identity of the connection, because the ids start again when the peer takes a new id.
    private let callers = Lock<[ObjectIdentifier: Caller]>([:])
    /// Caches of others that are unknown or different here and have been logged, by the public hash of their names.
    private let named = Lock<Set<UInt64>>([])
    private static let namedMax = 64

    private let cluster: Cluster
    private let caches: CacheRegistry
    /// Runs the `getMany` requests that wait for loads. There can be many, and they must not hold up writes.
    let batchAnswers = TaskOwner(countMax: 16_384)

    init(cluster: Cluster, caches: CacheRegistry) { (self.cluster, self.caches) = (cluster, caches) }

    /// Finds the cache that a message refers to. If it cannot be served, this refuses the request and returns nil.
    /// - Parameter isForOwner: Only the owner of a key may answer the request.
    package func accept(_ message: IncomingMessage, isForOwner: Bool) -> CacheRequest? {
        guard let cache = caches[message.cache] else {
            warn(of: message, "another peer uses a cache that is not registered here; register the same caches on all peers")
            message.reply.send(.noLoader())
            return nil
        }
        // Untyped bytes do not begin with a version.
        guard cache.takes(types: message.fingerprint), !(isForOwner && message.fingerprint == 0 && cache.types.isVersioned) else {
            warn(of: message, "another peer uses other types for a cache; give the new one another name, and set its `replaces`")
            message.reply.refuse(.incompatible)
            return nil
        }
        guard !isForOwner || cluster.life.speaksAsOwner else {
            message.reply.send(cluster.notOwner)
            return nil
        }
        return CacheRequest(message, cache: cache, callers: self)
    }

    package func cancelled(requestID: UInt64, on connection: PeerConnection) {
        let (loads, leases) = callers.withLock { callers in
            let leases = callers[ObjectIdentifier(connection)]?.leases.filter { $0.value.request == requestID } ?? [:]
            for lease in leases.keys { callers[ObjectIdentifier(connection)]?.leases[lease] = nil }
            return (callers[ObjectIdentifier(connection)]?.loads.removeValue(forKey: requestID), leases)
        }
        abandon(loads)
        abandon(leases)
    }

    package func closed(_ connection: PeerConnection) {

        let caller = callers.withLock { $0.removeValue(forKey: ObjectIdentifier(connection)) }
        for (_, loads) in caller?.loads.sorted(by: { $0.key < $1.key }) ?? [] { abandon(loads) }
        abandon(caller?.leases ?? [:])

    }

    // MARK: Loads

    /// Joins a load on behalf of a remote caller.
    /// - Parameters:
    ///   - known: the highest stamp that the caller knows of.
    ///   - offers: the caller would load the key itself.
    ///   - isLate: not on the connection's event loop: the connection may have been closed. ``meet(_:)`` came before.
    package func joinLoad(
        _ key: HashedKey, of cache: UntypedCache, known: Stamp = .zero, for reply: Reply, offers: Bool = false, isLate: Bool = false,
        _ answer: @escaping SingleFlight.Waiter
    ) {
        let connection = ObjectIdentifier(reply.connection), request = reply.id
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
        callers.withLock { if $0[ObjectIdentifier(connection)] == nil { $0[ObjectIdentifier(connection)] = Caller() } }
    }

    /// Notes that a task loads for a request, on the connection's event loop: it may be cancelled before the first load begins. Nil: too much waits.
    package func enter(_ cache: UntypedCache, for reply: Reply) -> UInt64? {
        meet(reply.connection)
        return callers.withLock { $0[ObjectIdentifier(reply.connection)]?.enter(Load(cache: cache, waiter: 0), reply.id) ?? nil }
    }

    /// The caller has neither given up nor gone.
    package func isAwaited(_ ticket: UInt64, for reply: Reply) -> Bool {
        callers.withLock { $0[ObjectIdentifier(reply.connection)]?.loads[reply.id]?[ticket] != nil }
    }

    package func leave(_ ticket: UInt64, for reply: Reply) {
        callers.withLock { $0[ObjectIdentifier(reply.connection)]?.leave(reply.id, ticket) }
    }

    private func abandon(_ loads: [UInt64: Load]?) {
        for (_, load) in loads?.sorted(by: { $0.key < $1.key }) ?? [] { load.cache.loads.abandon(load.waiter) }
    }

    private func abandon(_ leases: [LeaseID: Lease]) {
        for (id, lease) in leases.sorted(by: { $0.key.number < $1.key.number }) { lease.cache.loads.abandon(id.number) }
    }

    /// A caller has ended its lease.
    /// - Returns: the loads that it belongs to: the cache may have been registered anew since. Nil: the connection has no such lease.
    func takeBack(_ number: UInt64, of cache: UntypedCache, _ connection: PeerConnection) -> SingleFlight? {
        let id = LeaseID(cache: cache.index, number: number)
        return callers.withLock { $0[ObjectIdentifier(connection)]?.leases.removeValue(forKey: id) }?.cache.loads
    }

    // MARK: Bounds and refusals

    /// Logs each name once, with the first peer that used it, and ``namedMax`` names at most. Expected while a deploy adds a cache.
    private func warn(of request: IncomingMessage, _ message: Logger.Message) {
        let connection = request.reply.connection
        guard named.withLock({ $0.count < Self.namedMax && $0.insert(publicHash(request.cache)).inserted }) else { return }
        cluster.logger.warning(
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
    package func start(_ reply: Reply, in tasks: TaskOwner? = nil, _ body: @escaping @Sendable () async -> Void) -> Bool {
        let isEntered = callers.withLock { callers in
            guard callers[ObjectIdentifier(reply.connection), default: Caller()].taskCount < Self.tasksPerPeerMax else { return false }
            callers[ObjectIdentifier(reply.connection), default: Caller()].taskCount += 1
            return true
        }
        guard isEntered else {
            reply.refuse(.overloaded)
            return false
        }
        // Without effect when the connection has been closed.
        let leave = { @Sendable in self.callers.withLock { $0[ObjectIdentifier(reply.connection)]?.taskCount -= 1 } }
        let started = (tasks ?? cluster.tasks).start {
            await body()
            leave()
        }
        if started == nil {
            leave()
            reply.refuse(cluster.tasks.isStopped ? .shuttingDown : .overloaded)
        }
        return started != nil
    }

    /// Does something in a task that takes long; here and now, when too many do already: neither loads that wait nor a busy connection
    /// may keep a peer from claims.
    func beside(_ connection: PeerConnection, _ body: @escaping @Sendable () -> Void) {
        let isEntered = callers.withLock { callers in
            guard callers[ObjectIdentifier(connection), default: Caller()].besideCount < Self.besidePerPeerMax else { return false }
            callers[ObjectIdentifier(connection), default: Caller()].besideCount += 1
            return true
        }
        guard isEntered else { return body() }
        let started = cluster.tasks.start {
            body()
            self.callers.withLock { $0[ObjectIdentifier(connection)]?.besideCount -= 1 }
        }
        if started != nil { return }
        callers.withLock { $0[ObjectIdentifier(connection)]?.besideCount -= 1 }
        body()
    }
}
