package import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheTestTools

/// Selects how gossip travels. With `streams`, all messages use streams. With `messages`, probes and gossip are sent as datagrams, which
/// may be lost.
package enum GossipTransport: String, Hashable, Sendable {
    case streams
    case messages
}

/// The configuration and faults of a ``SimulatedCluster`` run. Together with the seed, it determines the whole run.
///
/// A *seat* is a host with a fixed address. Seats are numbered from 0, and a restart puts a new process on the same seat.
package struct Scenario: Hashable, Sendable {
    package struct TimedFault: Hashable, Sendable {
        /// Nanoseconds since the start.
        package var at: Int64
        package var fault: Fault

        package init(at: Int64, _ fault: Fault) {
            self.at = at
            self.fault = fault
        }
    }

    /// The number of seats on which a process starts at the beginning.
    package var peers: Int
    package var transport = GossipTransport.streams
    package var quality = LinkQuality()
    package var configuration = GossipConfiguration()
    /// The initial processes start at random times within this many nanoseconds.
    package var startSpread: Int64 = 0
    /// The faults in chronological order.
    package var faults: [TimedFault] = []
    /// The time at which all faults are healed. Crashed processes and lost hosts are not restarted.
    package var length: Int64 = 0
    /// All membership views must converge within this time after `length`.
    package var healLimit: Int64 = 60_000_000_000
    /// The number of zones, which are assigned to seats round-robin. Zero disables zones.
    package var zones = 0

    package init(peers: Int) {
        self.peers = peers
    }
}

/// A failure or an operator action to inject into a ``SimulatedCluster``.
///
/// `Int` values are seat numbers, and times are in nanoseconds. A fault whose target does not exist has no effect.
package enum Fault: Hashable, Sendable {
    // Process faults.
    /// Simulates `kill -9`. The kernel closes the sockets and refuses new connections.
    case crash(Int)
    /// The host disappears and stops responding to packets.
    case loseHost(Int)
    /// Simulates SIGSTOP. The kernel keeps running, and the process's timers fire late.
    case pause(Int, for: Int64)
    /// The process takes up to the given time to handle each input.
    case slow(Int, by: Int64, for: Int64)
    case clockOffset(Int, milliseconds: Int64)
    /// Starts a process with a new identity on an empty seat.
    case start(Int)
    /// Crashes the process and starts a new one at the same address after the given delay.
    case restart(Int, after: Int64)
    /// Starts a process on an empty seat with the identity of an existing one, as on a cloned machine.
    case clone(Int, to: Int)
    case leave(Int)
    case update(Int)
    /// Starts a process that belongs to a different cluster.
    case startUnknownPeer(Int)
    // Network faults.
    case cutOneWay(from: Int, to: Int, for: Int64)
    case partition([[Int]], for: Int64)
    case lossPerMillion(UInt32, for: Int64)
    // Faults of a proxy in front of the peer.
    case reset(Int)
    case refuseInbound(Int, for: Int64)
    case refuseOutbound(Int, for: Int64)
    case refuseBoth(Int, for: Int64)
    case refuseFrom(Int, dialers: [Int], for: Int64)
    /// The proxy accepts connections even if no process is listening, and then never responds.
    case acceptForDead(Int, for: Int64)
    // A discovery fault at one seat, or at all seats if the seat is nil.
    case discovery(Int?, DiscoveryState, for: Int64)
}

/// How the simulated discovery responds.
package enum DiscoveryState: Hashable, Sendable {
    /// Returns the addresses of all occupied seats.
    case right
    /// Keeps returning the addresses that were correct when the fault began.
    case stale
    case empty
    /// Returns only the given number of addresses from the start of the correct list.
    case partial(Int)
    case failing
}

extension Scenario: CustomStringConvertible {
    package var description: String {
        let milliseconds = { (time: Int64) in "\(time / 1_000_000) ms" }
        let lines = faults.map { "  \(milliseconds($0.at)): \($0.fault)" }.joined(separator: "\n")
        return """
            \(peers) peers on \(transport), loss \(quality.lossPerMillion) and bursts \(quality.burstsPerMillion) per million, \
            starts within \(milliseconds(startSpread)), \(milliseconds(length)) long
            \(lines)
            """
    }
}
