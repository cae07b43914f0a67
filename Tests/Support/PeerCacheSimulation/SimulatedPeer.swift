internal import PeerCacheCore
internal import PeerCacheMembership

/// One process of a ``SimulatedCluster``: a `GossipMachine` and the state that its I/O layer would keep.
final class SimulatedPeer {
    /// An input that is queued while the process is paused or slow.
    enum PendingInput {
        case connected(SimulatedStream)
        case delivered(StreamPayload, SimulatedStream, end: Int)
        case message([UInt8], SimulatedStream, end: Int)
        case evidence(ConnectionID, GossipMachine.ConnectionOutcome)
        case discovered
        case command(GossipMachine.Command)
    }

    let number: Int
    let seat: Int
    let id: PeerID
    let isForeign: Bool
    var machine: GossipMachine
    var isUp = true
    var hasLeft = false
    var isPaused = false
    var pauseGeneration = 0
    /// `maxInputDelay` is the maximum time that a slow process takes per input. `busyUntil` is when the process will have handled all
    /// queued inputs.
    var maxInputDelay: Int64 = 0
    var busyUntil: Int64 = 0
    var pendingInputs: [PendingInput] = []
    var clock = HybridLogicalClock()
    var accepted: UInt64 = 0
    /// The time of the machine's next requested tick. `wakesAt` is the earliest wake-up already in the event queue.
    var deadline: Int64?
    var wakesAt: Int64?
    /// The established connections. Iterate over ``openConnections`` instead, which has a deterministic order.
    var connections: [ConnectionID: (stream: SimulatedStream, end: Int)] = [:]
    /// The outbound connection attempts in progress.
    var dials: [ConnectionID: SimulatedStream] = [:]
    /// The accepted streams whose handshake has not completed.
    var handshakes: [Int: SimulatedStream] = [:]
    /// Connections to each peer, oldest first.
    var byPeer: [PeerID: [ConnectionID]] = [:]
    var version: UInt64 = 0
    /// The member table as of the last invariant check.
    var known: [KnownMember] = []
    var inputsAtSameTime = 0
    var lastInputAt: Int64 = -1

    init(number: Int, seat: Int, record: MemberRecord, machine: GossipMachine, isForeign: Bool) {
        self.number = number
        self.seat = seat
        id = record.id
        self.machine = machine
        self.isForeign = isForeign
    }

    /// The IDs of the established connections in ascending order.
    var openConnections: [ConnectionID] { connections.keys.sorted() }

    func removeConnection(_ connection: ConnectionID, of peer: PeerID?) {
        connections[connection] = nil
        guard let peer else { return }
        byPeer[peer]?.removeAll { $0 == connection }
        if byPeer[peer]?.isEmpty == true {
            byPeer[peer] = nil
        }
    }
}

/// The fields of a member table entry that the invariant checks compare.
struct KnownMember {
    var id: PeerID
    var incarnation: UInt32
    var status: MemberStatus
}
