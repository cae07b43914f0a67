import PeerCacheCore

/// The condition of the network between two simulated processes. Unless a case names a sender, it applies in both directions.
package enum LinkCondition: Sendable, Equatable {
    case healthy
    /// Packets take up to this much longer.
    case slow(Duration)
    /// Packets are dropped. As with TCP, connections stay open, and their data arrives once the link has recovered.
    case dropping
    /// Only the packets of one end are dropped. Open connections still deliver the other end's data, but new ones cannot be established.
    case droppingOneWay(sender: ObjectIdentifier)
    /// A firewall resets the connections and refuses new ones.
    case rejecting

    func dropsPackets(of source: InMemoryEventLoop) -> Bool {
        self == .dropping || self == .droppingOneWay(sender: source.linkEnd)
    }
}

/// An unordered pair of processes, or of event loops that belong to no process.
typealias Link = Set<ObjectIdentifier>

extension SimulatedProcess {
    package func setLink(to other: SimulatedProcess, _ condition: LinkCondition) {
        runtime.network.setLink([ObjectIdentifier(self), ObjectIdentifier(other)], condition)
        if condition == .rejecting {
            resetConnections(to: other)
        }
    }

    /// Drops the packets that this process sends to another, and delivers those that it receives from it.
    package func dropPackets(to other: SimulatedProcess) {
        setLink(to: other, .droppingOneWay(sender: ObjectIdentifier(self)))
    }

    /// Breaks the open connections between two processes. The data that is in flight is lost.
    package func resetConnections(to other: SimulatedProcess) {
        for channel in channels(to: other) {
            channel.reset()
        }
    }

    /// Holds up each direction of the open connections by a random time, as lost packets do. New connections are not affected.
    package func stallConnections(to other: SimulatedProcess, upTo limit: Duration) {
        for channel in channels(to: other) {
            channel.stall(for: runtime.draw { $0.duration(upTo: limit) })
        }
    }

    /// Returns both ends of each open connection between two processes.
    private func channels(to other: SimulatedProcess) -> [InMemoryChannel] {
        let link: Link = [ObjectIdentifier(self), ObjectIdentifier(other)]
        return runtime.network.openChannels.filter { $0.link == link }
    }
}
