internal import NIOCore
package import PeerCacheCore
internal import PeerCacheMembership

/// What tests do to a living peer.
extension PeerTransport {
    /// As if the process had been killed: its connections end without a word, and its port refuses. ``stop(isLeaving:)`` does the rest.
    package func die() {
        let (listener, children) = state.withLock { state in
            state.isStopped = true
            return (state.listener, Array(state.children.values))
        }
        listener?.close(promise: nil)
        for channel in children { channel.close(promise: nil) }
    }

    /// As if a firewall refused all that goes to these addresses, from now on. Do the same at the peers that are there. Empty: there is none.
    package func cutOff(from addresses: Set<PeerAddress>) {
        state.withLock { $0.cutOff = addresses }
        for connection in directory.everyConnection { endIfCutOff(connection) }
    }

    func isCutOff(from address: PeerAddress) -> Bool { state.withLock { $0.cutOff.contains(address) } }

    /// A dial may have been under way when the network was divided.
    func endIfCutOff(_ connection: PeerConnection) {
        if isCutOff(from: connection.record.address) { connection.channel.close(promise: nil) }
    }
}
