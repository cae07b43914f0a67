internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership

/// Limits the resources that the listener spends on unauthenticated clients.
///
/// When too many handshakes are pending, the oldest is closed. A legitimate handshake takes milliseconds, so clients that merely hold
/// connections open cannot lock out peers.
final class HandshakeAdmission: Sendable {
    /// The maximum number of accepted connections, including those of members.
    static let connectionsMax = 4096
    /// The maximum number of accepted connections that have not finished the handshake.
    static let pendingMax = 64
    /// The maximum number of pending handshakes per address. Several members can share an address (NAT, host networking, loopback), and may
    /// reconnect at the same time. With a low limit, some of them would be refused and would conclude that this peer had crashed.
    static let pendingPerHostMax = 32
    static let agreementsPerSecond = 200
    /// The maximum number of key agreements per second for one address. An attacker could replay a captured hello indefinitely. The limit
    /// applies only while more than half of `agreementsPerSecond`, the budget for all addresses, is used up.
    static let agreementsPerHostMax = 50

    /// The result of admitting a channel.
    struct Admitted {
        let id: ConnectionID
        /// An older channel whose handshake has to make room. The caller must close it.
        let displaced: (any Channel)?
    }

    private struct Pending {
        let id: ConnectionID
        let host: String
        let channel: any Channel
    }

    private struct State {
        var lastID: UInt64 = 0
        var connectionCount = 0
        /// The pending handshakes, oldest first.
        var pending: [Pending] = []
        /// The token bucket that limits the rate of key agreements.
        var tokens = Double(HandshakeAdmission.agreementsPerSecond)
        var refilledAt = MonotonicTime.zero
        /// The number of key agreements per address in the current one-second window.
        var agreementsByHost: [String: Int] = [:]
        var countedSince = MonotonicTime.zero

        /// Returns the pending handshake that must be closed to make room for one from `host`, or `nil` if there is room.
        func indexToDisplace(for host: String) -> Int? {
            if pending.count(where: { $0.host == host }) >= HandshakeAdmission.pendingPerHostMax {
                return pending.firstIndex { $0.host == host }
            }
            return pending.count >= HandshakeAdmission.pendingMax ? pending.startIndex : nil
        }
    }

    private let state = Lock(State())

    /// Registers an accepted channel. If it is admitted, the caller must later call ``channelClosed(_:)``.
    /// - Returns: `nil` if there are too many connections.
    func admit(_ channel: any Channel) -> Admitted? {
        let host = channel.remoteAddress?.ipAddress ?? ""
        return state.withLock { state in
            guard state.connectionCount < Self.connectionsMax else { return nil }
            var displaced: (any Channel)?
            if let index = state.indexToDisplace(for: host) {
                displaced = state.pending.remove(at: index).channel
            }

            state.connectionCount += 1
            state.lastID &+= 1
            let id = GossipMachine.inbound(state.lastID)
            state.pending.append(Pending(id: id, host: host, channel: channel))
            return Admitted(id: id, displaced: displaced)
        }
    }

    /// Records that the remote peer has authenticated.
    func handshakeFinished(_ id: ConnectionID) {
        state.withLock { state in state.pending.removeAll { $0.id == id } }
    }

    func channelClosed(_ id: ConnectionID) {
        state.withLock { state in
            state.connectionCount -= 1
            state.pending.removeAll { $0.id == id }
        }
    }

    /// Takes a token from the bucket that rate-limits key agreements. Returns `false` if none is available for this host.
    func allowsKeyAgreement(with host: String, now: MonotonicTime) -> Bool {
        state.withLock { state in
            let capacity = Double(Self.agreementsPerSecond)
            let elapsedSeconds = (now - state.refilledAt).seconds
            state.tokens = min(capacity, state.tokens + max(0, elapsedSeconds) * capacity)
            state.refilledAt = now

            if now - state.countedSince >= .seconds(1) {
                state.agreementsByHost.removeAll(keepingCapacity: true)
                state.countedSince = now
            }

            let hostAgreementCount = state.agreementsByHost[host, default: 0]
            let requiredTokens = hostAgreementCount < Self.agreementsPerHostMax ? 1 : capacity / 2
            guard state.tokens >= requiredTokens else { return false }
            state.tokens -= 1
            state.agreementsByHost[host] = hostAgreementCount + 1
            return true
        }
    }
}
