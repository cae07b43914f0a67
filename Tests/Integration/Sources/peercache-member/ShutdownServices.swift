import Foundation
import PeerCache
import PeerCacheCoordination
import ServiceLifecycle

/// Runs the singleton and the subscription of ``CoordinationCommands`` as services, so that they take part in a graceful shutdown.
enum ShutdownServices {
    /// The lease is renewed every second, so the drain includes a renewal.
    private static let drainDuration = Duration.milliseconds(1500)

    private struct SubscriptionLoop: Service {
        let feed: MessageChannel<Int>

        func run() async throws {
            for await event in feed.subscribe(to: "all") {
                if case .message(let number) = event {
                    report("message", number)
                }
            }
            report("subscription-ended")
        }
    }

    static func make(on peer: CachePeer) -> [any Service] {
        let singleton = peer.singleton("job", shutdownTimeout: .seconds(60)) { lease in
            report("work", Int(lease.token))
            try await gracefulShutdown()
            try await Task.sleep(for: Self.drainDuration)
            report(lease.isHeld ? "drained" : "work-without-lease", Int(lease.token))
        }
        // Services stop in reverse order, so a subscription that does not end would keep the singleton running.
        return [singleton, SubscriptionLoop(feed: peer.channel("feed", message: Int.self))]
    }
}
