/// The counters of one Redis port. `PeerCacheRedis` passes them to the peer, because this module cannot import `PeerCacheRedis`.
package struct RedisPortCounters: Sendable {
    package var clients: Int
    package var clientsMax: Int
    /// The number of commands received since the port opened.
    package var commands: Int
    /// The number of connections refused since the port opened.
    package var refusedConnections: Int

    package init(clients: Int, clientsMax: Int, commands: Int, refusedConnections: Int) {
        self.clients = clients
        self.clientsMax = clientsMax
        self.commands = commands
        self.refusedConnections = refusedConnections
    }
}
