/// Collects the messages of one tick, so that those for the same peer share a socket write, and their responses do too.
struct PeriodicMessages {
    private var sends = SortedMap<PeerID, [@Sendable () -> Void]>()

    /// Sends the messages that `collect` adds.
    static func send(in cluster: Cluster, _ collect: (inout PeriodicMessages) -> Void) {
        var messages = PeriodicMessages()
        collect(&messages)
        for (peer, sends) in messages.sends {
            func sendAll() {
                for send in sends {
                    send()
                }
            }
            if let connection = cluster.directory.connection(to: peer) {
                connection.withOneFlush(sendAll)
            } else {
                sendAll()
            }
        }
    }

    /// - Parameter send: Sends the message without blocking. It is called even if the peer is not connected.
    mutating func add(for peer: PeerID, _ send: @escaping @Sendable () -> Void) {
        sends.change(peer, default: []) { $0.append(send) }
    }
}
