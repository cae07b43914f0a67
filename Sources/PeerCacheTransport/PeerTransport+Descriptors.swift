internal import Logging
internal import NIOCore
internal import PeerCacheCore

/// Keeps the transport from using up the process's file descriptors, because the Swift runtime traps if it cannot open a file.
///
/// A connection normally has a second descriptor (``DirectSocket``), whose only purpose is to lower latency. Near the limit, the transport
/// logs a warning, closes these extra descriptors and stops creating them.
extension PeerTransport {
    /// Added to the time until the clock's next tick, so that the checks run about once a second and coincide with a tick.
    private static let descriptorCheckDelay = Duration.milliseconds(900)

    /// Checks descriptor usage every second until the transport stops. The application and Redis clients can open descriptors at any time.
    func monitorDescriptors() async {
        while !Task.isCancelled, !state.withLock({ $0.isStopped }) {
            if FileDescriptors.isNearLimit {
                conserveDescriptors()
            } else {
                state.withLock { $0.isNearDescriptorLimit = false }
            }
            try? await ClusterClock.sleep(for: ClusterClock.untilNextTick + Self.descriptorCheckDelay)
        }
    }

    /// Checks descriptor usage when a channel opens, because many peers can connect between periodic checks. Must run on the event loop.
    func checkDescriptors(opening channel: any Channel) {
        let isNearLimit = try? channel.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) { descriptor in
            FileDescriptors.isNearLimit(newDescriptor: descriptor)
        }
        if isNearLimit == true {
            conserveDescriptors()
        }
    }

    /// Returns a socket for direct writes. Returns `nil` if TLS is used or descriptors are scarce. Must run on the channel's event loop.
    func makeDirectSocket(for channel: any Channel) -> DirectSocket? {
        // Direct writes would bypass TLS.
        guard !usesTLS else { return nil }
        // `DirectSocket` checks only its own descriptor's number, which can be low even when the process is near its limit.
        guard !state.withLock({ $0.isNearDescriptorLimit }) else { return nil }
        return DirectSocket(channel)
    }

    private func conserveDescriptors() {
        state.withLock { $0.isNearDescriptorLimit = true }
        for connection in directory.everyConnection {
            connection.state.withLock { $0.directSocket = nil }
        }
        guard descriptorLimitLog.admits() else { return }
        configuration.logger.warning(
            "The process is close to its limit of open file descriptors and may crash if it reaches it; raise the limit (ulimit -n)",
            metadata: [LogKey.limit.rawValue: "\(FileDescriptors.limit ?? 0)"]
        )
    }
}
