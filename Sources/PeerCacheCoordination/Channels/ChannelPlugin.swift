internal import PeerCache
internal import PeerCacheEngine

/// The plug-in for channels. It passes arriving packets to their ``ChannelHub``, and tells subscribers when a connection fails.
final class ChannelPlugin: Plugin, MetricSource {
    /// While a member has no connection to this peer, the subscribers receive `.missed` at this interval.
    private static let disconnectedInterval = TimeSpan.seconds(2)

    private struct State {
        /// The open connections on which a peer has said goodbye. No message is lost when they close.
        var finishedConnections: Set<ObjectIdentifier> = []
        var membersCheckedAt = MonotonicTime.zero
        var deadSenders = DeadSenderNotices()
        var isClosed = false
    }

    let firstSettings = FirstSettings(
        warning: "Channels with the same name have different message types or codecs, but share their messages; give each its own name"
    )
    private let hubs = NamedStates<ChannelHub>()
    private let state = Lock(State())
    private let cluster: Cluster

    init(cluster: Cluster) {
        self.cluster = cluster
    }

    func hub(named name: String) -> ChannelHub {
        state.withLock { state in
            hubs.state(named: name) { ChannelHub(name: name, cluster: cluster, isClosed: state.isClosed || cluster.lifecycle.isStopped) }
        }
    }

    func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .publish = message.request else { return false }
        let hub = hubs[String(decoding: message.cache, as: UTF8.self)]
        let connection = message.reply.connection
        guard let packet = ChannelPacket(message.body) else {
            hub?.reportLoss()
            message.reply.reject(.malformed)
            return true
        }
        if packet.kind == .goodbye {
            state.withLock { _ = $0.finishedConnections.insert(ObjectIdentifier(connection)) }
        } else {
            hub?.receive(packet, topic: Array(message.key), from: connection.peer)
        }
        message.reply.send(.ok)
        return true
    }

    func handle(_ event: PluginEvent) {
        switch event {
        case .tick:
            // Report gaps even if nothing else is published, because the skipped message may have been the last one.
            for connection in cluster.directory.all() {
                reportGaps(to: connection)
            }
            reportLossesAndPrunePeers()
            for hub in hubs.all {
                hub.warnOfTopicMismatch()
            }
        case .connectionOpened(let connection) where connection.role == .peer:
            reportGaps(to: connection)
        case .connectionClosed(let connection) where connection.role == .peer:
            let isFinished = state.withLock { $0.finishedConnections.remove(ObjectIdentifier(connection)) != nil }
            if !isFinished, !connection.closedGracefully {
                for hub in hubs.all {
                    hub.connectionFailed(to: connection.peer)
                }
            }
        case .stopped:
            close()
        default:
            break
        }
    }

    /// Says goodbye to all peers, so that a deploy does not cause `.missed`. A connection sends its queued packets before it closes.
    func drain(until _: MonotonicTime) async {
        close()
        for connection in cluster.directory.all() {
            let isUpToDate = reportGaps(to: connection)
            if isUpToDate {
                connection.post(ChannelPacket(kind: .goodbye).message())
            }
        }
    }

    private func close() {
        state.withLock { $0.isClosed = true }
        for hub in hubs.all {
            hub.close()
        }
    }

    /// Tells a peer about the messages that it was not sent. Stops and returns false if a notice could not be queued.
    @discardableResult
    private func reportGaps(to connection: PeerConnection) -> Bool {
        for hub in hubs.all {
            let isReported = hub.reportGap(to: connection)
            guard isReported else { return false }
        }
        return true
    }

    /// Reports a loss if a member is dead or has been disconnected for a while, because that member cannot send its `gap` packet. Also
    /// makes the hubs forget the peers that have gone. This runs at most once per `disconnectedInterval`.
    private func reportLossesAndPrunePeers() {
        let monotonicNow = ClusterClock.monotonicNow
        let routing = cluster.routing
        let isDue = state.withLock { state in
            guard monotonicNow - state.membersCheckedAt >= Self.disconnectedInterval else { return false }
            state.membersCheckedAt = monotonicNow
            return true
        }
        guard isDue, let view = routing.view else { return }

        let isAnyDisconnected = view.members.contains { member in
            guard member.status.isPlaced, member.record.id != routing.me else { return false }
            guard let disconnectedSince = cluster.directory.disconnectedSince(member.record.id) else { return false }
            return monotonicNow - disconnectedSince >= Self.disconnectedInterval
        }
        let clusterNow = cluster.now
        let isNoticeDue = state.withLock { $0.deadSenders.takeDueNotice(in: view, clusterNow: clusterNow, monotonicNow: monotonicNow) }

        for hub in hubs.all {
            if isAnyDisconnected || isNoticeDue {
                hub.reportLoss()
            }
            hub.keepPeers { isPresentOrConnected($0, in: view) }
        }
    }

    private func isPresentOrConnected(_ peer: PeerID, in view: MembershipView) -> Bool {
        if let member = view.member(peer), member.status.isPresent {
            return true
        }
        return cluster.directory.connection(to: peer) != nil
    }

    var metrics: [PluginMetric] {
        func counter(_ name: String, _ help: String, _ counter: ChannelHub.Counter) -> PluginMetric {
            hubs.metric(name, help, label: "channel") { $0.counters.value(counter) }
        }
        return [
            counter("channel_published_total", "Messages published by this process", .published),
            counter("channel_rejected_total", "Calls to publish that returned false", .rejected),
            counter("channel_received_total", "Messages received from other peers", .received),
            counter("channel_missed_total", "Missed events returned to subscribers in this process", .missed),
            hubs.metric("channel_subscribers", "Subscriptions in this process", label: "channel") { UInt64($0.subscriberCount) },
        ]
    }
}
