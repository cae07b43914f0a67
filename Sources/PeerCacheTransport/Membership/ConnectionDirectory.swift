package import PeerCacheCore
internal import PeerCacheMembership

/// The established connections, indexed by peer. The transport maintains the directory, and callers use it to route each request.
package final class ConnectionDirectory: Sendable {
    private struct State {
        var byID: [ConnectionID: PeerConnection] = [:]
        /// The connections to each peer, with the preferred one first. If both sides dialled, there are two for a short time. Observers are
        /// excluded, so that a request for a member never reaches an observer with the same ID.
        var byPeer: [PeerID: [PeerConnection]] = [:]
        /// Each peer's preferred connection, sorted by peer ID. Broadcasts iterate over this array. Lookups use it too, because searching a
        /// small array is faster than a hash table lookup.
        var preferred: [PeerConnection] = []
        /// The peer IDs of the connections in `preferred`.
        var peers: [PeerID] = []
        /// The time at which each disconnected peer lost its connection.
        var disconnectedAt: [PeerID: MonotonicTime] = [:]
        /// The members that have had no connection since this peer learned of them.
        var newMembers: Set<PeerID> = []

        /// Stops routing requests to the connection. It stays in `byID`.
        mutating func stopRouting(to connection: PeerConnection) {
            let peer = connection.peer
            byPeer[peer]?.removeAll { $0 === connection }
            if byPeer[peer]?.isEmpty == true {
                byPeer[peer] = nil
                disconnectedAt[peer] = ClusterClock.monotonicNow
            }
            rebuildSortedLists()
        }

        /// Derives `preferred` and `peers` from `byPeer`.
        mutating func rebuildSortedLists() {
            let sortedByPeer = byPeer.sorted { $0.key < $1.key }
            preferred = sortedByPeer.compactMap(\.value.first)
            peers = preferred.map(\.peer)
        }
    }

    private let state = Lock(State())
    /// Signalled when a connection is added. The transport also signals it when a connection or the member list changes in other ways.
    let changes: ChangeSignal

    package init(changes: ChangeSignal = ChangeSignal()) {
        self.changes = changes
    }

    /// Returns the connection to use for a request to this peer. O(log peers), and takes one lock.
    package func connection(to peer: PeerID) -> PeerConnection? {
        state.withLock { state in
            let index = state.peers.partitioningIndex { $0 >= peer }
            guard index < state.peers.count, state.peers[index] == peer else { return nil }
            return state.preferred[index]
        }
    }

    /// Returns the time at which a member lost its connection. `nil` if the peer is connected or not a member.
    package func disconnectedSince(_ peer: PeerID) -> MonotonicTime? {
        state.withLock { state in
            guard state.byPeer[peer] == nil else { return nil }
            return state.disconnectedAt[peer]
        }
    }

    /// Returns whether this peer has had no connection to a member since it learned of that member.
    package func awaitsFirstConnection(to peer: PeerID) -> Bool {
        state.withLock { $0.newMembers.contains(peer) }
    }

    /// Records which of the members are disconnected, and forgets the disconnection times of all other peers.
    package func updateMembers(_ members: [PeerID], now: MonotonicTime) {
        state.withLock { state in
            let before = state.disconnectedAt
            state.disconnectedAt = [:]
            for peer in members where state.byPeer[peer] == nil {
                state.disconnectedAt[peer] = before[peer] ?? now
                if before[peer] == nil {
                    state.newMembers.insert(peer)
                }
            }
            state.newMembers.formIntersection(members)
        }
    }

    func connection(_ id: ConnectionID) -> PeerConnection? {
        state.withLock { $0.byID[id] }
    }

    /// Returns one connection for each connected peer, sorted by peer ID. O(1).
    package func all() -> [PeerConnection] {
        state.withLock { $0.preferred }
    }

    /// Returns the connections from observers, sorted by connection ID. O(connections).
    package func observers() -> [PeerConnection] {
        everyConnection.filter { $0.role == .observer }.sorted { $0.id < $1.id }
    }

    /// All connections, including duplicates and connections from observers. O(connections).
    var everyConnection: [PeerConnection] { state.withLock { Array($0.byID.values) } }

    /// The number of open connections to a peer, including those that have been replaced and are still draining. O(connections).
    package func connectionCount(to peer: PeerID) -> Int {
        state.withLock { state in
            state.byID.values.count { $0.peer == peer }
        }
    }

    /// The number of unencrypted connections, including connections from observers. O(connections).
    package var plainCount: Int {
        state.withLock { state in
            state.byID.values.count { $0.isPlain }
        }
    }

    package var observerCount: Int {
        state.withLock { state in
            state.byID.values.count { $0.role == .observer }
        }
    }

    func add(_ connection: PeerConnection) {
        state.withLock { state in
            state.byID[connection.id] = connection
            guard connection.role == .peer else { return }
            state.byPeer[connection.peer, default: []].append(connection)
            state.disconnectedAt[connection.peer] = nil
            state.newMembers.remove(connection.peer)
            state.rebuildSortedLists()
        }
        changes.notify()
    }

    /// Stops using the connection for new requests. Requests in flight can still complete.
    func retire(_ id: ConnectionID) {
        state.withLock { state in
            if let connection = state.byID[id] {
                state.stopRouting(to: connection)
            }
        }
    }

    func remove(_ connection: PeerConnection) {
        state.withLock { state in
            // Compare the objects, not just the IDs. Connection IDs are reused when this process restarts its transport with a new peer ID.
            if state.byID[connection.id] === connection {
                state.byID[connection.id] = nil
            }
            state.stopRouting(to: connection)
        }
    }

    /// Removes and returns all connections, sorted by connection ID.
    func takeAll() -> [PeerConnection] {
        state.withLock { state in
            let connections = state.byID.values.sorted { $0.id < $1.id }
            state = State()
            return connections
        }
    }
}
