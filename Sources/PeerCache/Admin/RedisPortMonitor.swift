internal import PeerCacheEngine
internal import PeerCacheAdmin

/// Samples the counters of a peer's open Redis ports for the admin page.
final class RedisPortMonitor: Sendable {
    private struct Port {
        /// Seven samples span a minute.
        static let samplesMax = 7

        let read: @Sendable () -> RedisPortCounters
        /// The samples, oldest first and ten seconds apart.
        var samples: [(counters: RedisPortCounters, takenAt: MonotonicTime)] = []

        mutating func sample() {
            samples.append((read(), ClusterClock.monotonicNow))
            if samples.count > Self.samplesMax {
                samples.removeFirst()
            }
        }
    }

    private let ports = Lock<[ObjectIdentifier: Port]>([:])

    func add(_ id: ObjectIdentifier, read: @escaping @Sendable () -> RedisPortCounters) {
        var port = Port(read: read)
        port.sample()
        ports.withLock { $0[id] = port }
    }

    func remove(_ id: ObjectIdentifier) {
        ports.withLock { $0[id] = nil }
    }

    func sample() {
        ports.withLock { ports in
            for id in ports.keys {
                ports[id]?.sample()
            }
        }
    }

    /// The combined activity of all ports over the last minute, or nil if no port is open.
    var recent: PeerStatus.RedisClients? {
        let ports = ports.withLock { Array($0.values) }
        guard !ports.isEmpty else { return nil }
        return ports.reduce(into: PeerStatus.RedisClients()) { sum, port in
            guard let oldest = port.samples.first else { return }
            let now = port.read()
            let seconds = max(1, (ClusterClock.monotonicNow - oldest.takenAt).seconds)
            sum.clients += now.clients
            sum.clientsMax += now.clientsMax
            sum.commandsPerSecond += Double(now.commands - oldest.counters.commands) / seconds
            sum.refusedConnections += now.refusedConnections - oldest.counters.refusedConnections
        }
    }
}

extension CachePeer {
    /// Shows a Redis port on the admin page until ``stopMonitoring(redisPort:)`` is called.
    /// - Parameters:
    ///   - port: An object that identifies the port.
    ///   - read: Returns the port's counters. It runs under a lock and must not block.
    package func monitor(redisPort port: AnyObject, read: @escaping @Sendable () -> RedisPortCounters) {
        metrics.redisPorts.add(ObjectIdentifier(port), read: read)
    }

    package func stopMonitoring(redisPort port: AnyObject) {
        metrics.redisPorts.remove(ObjectIdentifier(port))
    }
}
