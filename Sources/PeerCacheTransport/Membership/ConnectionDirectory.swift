package import PeerCacheCore
internal import PeerCacheMembership

/// The established connections by peer.
package final class ConnectionDirectory: Sendable {
    private struct State {
        var byID: [ConnectionID: PeerConnection] = [:]
        /// The one to use first. Usually one; two for a moment when both sides dialled. Without those of observers, so that no call to a peer reaches an
        /// observer with the same id.
        var byPeer: [PeerID: [PeerConnection]] = [:]
        /// The first of each peer, in order of peer ids: for broadcasts, and found faster than by hashing while clusters are small.
        var all: [PeerConnection] = []
        /// The peers of `all`.
        var peers: [PeerID] = []
        /// Peers without a connection: since when, in monotonic nanoseconds.
        var lost: [PeerID: Int64] = [:]
    }
    private let state = Lock(State())
    /// Also told of other changes of the connections and the member list.
    let changes: ChangeSignal

    /// - Parameter changes: told of new connections.
    package init(changes: ChangeSignal = ChangeSignal()) { self.changes = changes }

    /// The connection to use for a call to this peer. O(log peers), one lock.
    package func connection(to peer: PeerID) -> PeerConnection? {
        state.withLock { state in
            let index = state.peers.partitioningIndex { $0 >= peer }
            return index < state.peers.count && state.peers[index] == peer ? state.all[index] : nil
        }
    }

    /// Since when there is no connection to this peer, in monotonic nanoseconds; nil: there is one, or it is none of the members.
    package func lostSince(_ peer: PeerID) -> Int64? { state.withLock { $0.byPeer[peer] == nil ? $0.lost[peer] : nil } }

    /// Notes which of the members have no connection, and forgets everybody else.
    package func follow(_ members: [PeerID], nowNanoseconds: Int64) {
        state.withLock { state in
            let before = state.lost
            state.lost = [:]
            for peer in members where state.byPeer[peer] == nil { state.lost[peer] = before[peer] ?? nowNanoseconds }
        }
    }

    func connection(_ id: ConnectionID) -> PeerConnection? { state.withLock { $0.byID[id] } }

    /// One connection to each connected peer, in order of peer ids. O(1).
    package func all() -> [PeerConnection] { state.withLock { $0.all } }

    /// Also second ones, and those of observers. O(connections).
    var everyConnection: [PeerConnection] { state.withLock { Array($0.byID.values) } }

    /// The number of open connections to a peer, including those that have been replaced and are still draining. O(connections).
    package func connectionCount(to peer: PeerID) -> Int { state.withLock { $0.byID.values.count { $0.peer == peer } } }

    /// Connections whose frames are not encrypted, those of observers included. O(connections).
    package var plainCount: Int { state.withLock { $0.byID.values.count { $0.isPlain } } }

    /// Connections of observers. O(connections).
    package var observerCount: Int { state.withLock { $0.byID.values.count { $0.role == .observer } } }

    func add(_ connection: PeerConnection) {
        state.withLock { state in
            state.byID[connection.id] = connection
            guard connection.role == .peer else { return }
            state.byPeer[connection.peer, default: []].append(connection)
            state.lost[connection.peer] = nil
            Self.refresh(&state)
        }
        changes.notify()
    }

    /// The connection takes no new calls; it still ends the old ones.
    func retire(_ id: ConnectionID) {
        state.withLock { state in
            guard let connection = state.byID[id] else { return }
            Self.remove(connection, from: &state)
        }
    }

    func remove(_ connection: PeerConnection) {
        state.withLock { state in
            // Another transport of this process, under another id, numbers its connections anew.
            if state.byID[connection.id] === connection { state.byID[connection.id] = nil }
            Self.remove(connection, from: &state)
        }
    }

    /// Takes all out, in order of their ids.
    func takeAll() -> [PeerConnection] {
        state.withLock { state in
            defer { state = State() }
            return state.byID.sorted { $0.key < $1.key }.map(\.value)
        }
    }

    private static func remove(_ connection: PeerConnection, from state: inout State) {
        state.byPeer[connection.peer]?.removeAll { $0 === connection }
        if state.byPeer[connection.peer]?.isEmpty == true {
            state.byPeer[connection.peer] = nil
            state.lost[connection.peer] = ClusterClock.monotonicNanoseconds
        }
        refresh(&state)
    }

    private static func refresh(_ state: inout State) {
        state.all = state.byPeer.sorted { $0.key < $1.key }.compactMap(\.value.first)
        state.peers = state.all.map(\.peer)
    }
}
