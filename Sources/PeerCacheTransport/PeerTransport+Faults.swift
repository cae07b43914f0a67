internal import NIOCore
package import PeerCacheCore
internal import PeerCacheMembership

/// Fault injection for tests.
extension PeerTransport {
    /// Simulates a killed process by closing the listener and all connections without a goodbye. Call ``stop(isLeaving:)`` to clean up.
    package func simulateCrash() {
        let (listener, channels) = markStopped()
        listener?.close(promise: nil)
        for channel in channels {
            channel.close(promise: nil)
        }
    }

    /// Simulates a firewall that refuses connections to these addresses. Call it on both sides. An empty set heals the partition.
    package func cutOff(from addresses: Set<PeerAddress>) {
        state.withLock { $0.cutOff = addresses }
        for connection in directory.everyConnection {
            endIfCutOff(connection)
        }
    }

    /// Simulates a platform that has dropped all other addresses from this peer's discovery.
    package func restrictDiscovery(to addresses: Set<PeerAddress>) {
        state.withLock { $0.listable = addresses }
    }

    func isListable(_ address: PeerAddress) -> Bool {
        state.withLock { $0.listable?.contains(address) ?? true }
    }

    /// Keeps this peer from bypassing a link that a test has blocked. Call it on both sides.
    package func setTunnels(to peer: PeerID, areBlocked: Bool) {
        state.withLock { state in
            if areBlocked {
                state.blockedTunnels.insert(peer)
            } else {
                state.blockedTunnels.remove(peer)
            }
        }
    }

    func isTunnelBlocked(to peer: PeerID) -> Bool {
        if let address = presentAddress(of: peer), isCutOff(from: address) {
            return true
        }
        return state.withLock { $0.blockedTunnels.contains(peer) }
    }

    func isCutOff(from address: PeerAddress) -> Bool {
        state.withLock { $0.cutOff.contains(address) }
    }

    /// Closes the connection if it crosses a simulated partition. This can happen if the dial began before the partition was created.
    func endIfCutOff(_ connection: PeerConnection) {
        if isCutOff(from: connection.record.address) {
            connection.channel.close(promise: nil)
        }
    }
}
