extension AdminPage {
    private static let redisPortsShown = 12

    /// The Redis clients section of the overview. It is empty if no peer has a Redis port.
    var redisClients: HTML {
        let ports = status.redisPorts
        guard !ports.isEmpty else { return .none }

        let clients = ports.reduce(0) { $0 + $1.activity.clients }
        let commandsPerSecond = ports.reduce(0) { $0 + $1.activity.commandsPerSecond }
        var summary = "\(NumberFormat.count(clients)) connected, \(NumberFormat.count(commandsPerSecond)) commands/s"

        let busiestFirst = ports.sorted { $0.activity.commandsPerSecond > $1.activity.commandsPerSecond }
        let shown = busiestFirst.prefix(Self.redisPortsShown)
        if shown.count < ports.count {
            summary += " · the \(shown.count) busiest of \(ports.count) peers"
        }

        let rows = shown.sorted(naturallyBy: \.title).map { row(for: $0) }
        return """
            <section><h2>Redis clients <small>\(summary)</small></h2>
            <div class="scroll"><table><thead><tr><th>Peer</th><th>Connections</th><th>Commands</th><th>Refused</th></tr></thead>
            <tbody>\(rows)</tbody></table></div></section>
            """
    }

    private func row(for port: ClusterStatus.RedisPort) -> HTML {
        var name = HTML.name(port.title)
        if let id = port.memberID {
            name = .peerLink(id: id, title: port.title)
        }
        let activity = port.activity
        let commands = NumberFormat.rate(activity.commandsPerSecond)
        let warning = HTML.attribute("class=\"wrong\"", if: activity.refusedConnections > 0)
        return """
            <tr><td>\(name)</td>
            <td>\(activity.clients) <span class="soft">of \(activity.clientsMax)</span></td><td>\(commands)</td>
            <td\(warning)>\(NumberFormat.count(activity.refusedConnections))</td></tr>
            """
    }
}
