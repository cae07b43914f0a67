extension AdminPage {
    private static let redisPortsShown = 12

    /// The Redis clients section of the overview. It is empty if no peer has a Redis port.
    var redisClients: HTML {
        let ports = status.redisPorts
        guard !ports.isEmpty else { return .none }
        let clients = ports.reduce(0) { $0 + $1.stats.clients }
        let commands = ports.reduce(0) { $0 + $1.stats.commandsPerSecond }
        let busiest = ports.sorted { $0.stats.commandsPerSecond > $1.stats.commandsPerSecond }.prefix(Self.redisPortsShown)
        let note = busiest.count < ports.count ? " · the \(busiest.count) busiest of \(ports.count) peers" : ""
        let rows = busiest.sorted { NaturalOrder($0.title) < NaturalOrder($1.title) }.map { id, title, stats -> HTML in
            """
            <tr><td>\(id.map { "<a href=\"/peers/\($0)\">\(HTML.name(title))</a>" as HTML } ?? .name(title))</td>
            <td>\(stats.clients) <span class="soft">of \(stats.clientsMax)</span></td><td>\(NumberFormat.count(stats.commandsPerSecond))/s</td>
            <td\(stats.refusedConnections > 0 ? " class=\"wrong\"" : HTML.none)>\(NumberFormat.count(stats.refusedConnections))</td></tr>
            """
        }
        return """
            <section><h2>Redis clients <small>\(NumberFormat.count(clients)) connected, \(NumberFormat.count(commands)) commands/s\(note)</small></h2>
            <div class="scroll"><table><thead><tr><th>Peer</th><th>Connections</th><th>Commands</th><th>Refused</th></tr></thead>
            <tbody>\(rows)</tbody></table></div></section>
            """
    }
}

extension ClusterStatus {
    /// The processes that have a Redis port. An observer ("proxy") is not a member, so it has no ID and appears only on its own admin page.
    var redisPorts: [(id: String?, title: String, stats: PeerStatus.RedisClients)] {
        var ports: [(id: String?, title: String, stats: PeerStatus.RedisClients)] = []
        if let stats = observerRedisClients {
            ports.append((nil, "This proxy", stats))
        }
        for member in members {
            if let stats = member.reported?.redisClients {
                ports.append((member.id, member.title, stats))
            }
        }
        return ports
    }
}
