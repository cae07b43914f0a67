package import PeerCacheCore

/// The interface between the machine and the transport that drives it.
extension GossipMachine {
    /// An event that the transport passes to the machine. Each call to `handle` takes exactly one.
    package enum Input: Hashable, Sendable {
        /// A message from a member. `from` is the authenticated peer at the other end of the connection.
        case message(GossipMessage, from: PeerID, on: ConnectionID)
        case connection(ConnectionID, ConnectionOutcome)
        /// A request from an observer (``GossipMachine/isAllowedFromObserver(_:)``). The machine does not track observers' connections.
        case observer(PeerID, GossipMessage, on: ConnectionID)
        /// The peer at this address has a skewed clock. The transport noticed this in a received frame or in an inbound handshake.
        case clockSkew(PeerAddress)
        /// The result of ``Effect/resolve``, in any order and possibly with duplicates. If it is empty, the old addresses are kept.
        case discovered([PeerAddress], failed: Bool)
        /// A lookup failed because the name server reports that the DNS names do not exist, which may mean that no other peer has started.
        case nameUnknown
        case command(Command)
        /// The timer fired. Early, late and duplicate ticks are harmless.
        case tick
    }

    /// An instruction from the code that owns the machine.
    package enum Command: Hashable, Sendable {
        /// Starts discovery and dials members. Until then, the machine only responds to other peers.
        case join
        /// Announces `leaving`, which removes this peer from the placement. It keeps responding.
        case leave
        /// Finishes leaving by announcing `left` and closing every connection. The machine cannot be restarted.
        case stopped
        /// Updates this peer's record. `nil` leaves a field unchanged. The update is rejected if it causes a ``MemberRecord/problem``.
        case update(metadata: [UInt8]?, weight: UInt16?)
        /// Replaces the advertised address. Used when the peer had to guess its address at startup.
        case advertise(PeerAddress)
        /// Compares member tables with this member, which has just responded `notOwner`. Limited to once per 200 ms for each member.
        case sync(with: PeerID)
        /// Connects to this member because a request is waiting for it.
        case connect(to: PeerID)
        /// Checks whether the link to this member is broken, because the member has stopped answering requests.
        case checkLink(to: PeerID)
    }

    /// The outcome of a dial or connection. Each dial reports exactly one of `established`, `refused`, `foreign` and `timedOut`. When an
    /// open connection ends, it reports exactly one of `resetByPeer`, `closedByPeer` and `timedOut`. This also applies to a connection that
    /// was closed by ``Effect/close(_:_:)``.
    package enum ConnectionOutcome: Hashable, Sendable {
        /// A handshake in either direction succeeded. If the remote record has this peer's ID, another process is using that ID.
        case established(MemberRecord)
        /// The dial was reset, or was accepted and then closed before the handshake finished.
        case refused
        case foreign(ForeignReason)
        case resetByPeer
        /// The remote peer closed the connection. The value is its goodbye, or `nil` if it sent none. If the local peer closes a connection
        /// because of a protocol error, the transport also reports `closedByPeer(.protocolError)`.
        case closedByPeer(Goodbye?)
        /// The dial timeout or the TCP user timeout expired. Also reported for a missing route or a local error, such as `EMFILE`.
        case timedOut
    }

    /// An action for the transport to execute. Effects must be executed in order.
    package enum Effect: Hashable, Sendable {
        /// Connect and complete the handshake within `limit`. A different peer of this cluster may respond instead of the one in
        /// `expecting`. That is not an error, so report `established` with the record of the peer that responded.
        case dial(ConnectionID, PeerAddress, expecting: PeerID?, limit: Duration)
        /// Connect to `target` through a tunnel at `relay`. The dial fails if a different peer responds.
        case dialThroughRelay(ConnectionID, target: PeerID, relay: PeerID, limit: Duration)
        /// Send a message, which may be lost, delayed or duplicated. If `on` is `nil`, use any open connection or the next one to open.
        case send(GossipMessage, to: PeerID, on: ConnectionID?)
        /// Flush the pending messages, drain the requests in flight, and then close the connection with this goodbye.
        case close(ConnectionID, Goodbye)
        /// Run discovery, and report the result with ``Input/discovered(_:failed:)``.
        case resolve
        case event(MembershipEvent)
        case trace(GossipTrace)
    }
}
