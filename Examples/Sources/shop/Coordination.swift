public import Hummingbird
import PeerCache
import PeerCacheCoordination
import PeerCacheHummingbird
import ServiceLifecycle
public import ShopAPI
import Synchronization

extension ShopCoordination: ResponseEncodable {}

/// The parts of the shop that coordinate its instances: a limit on login attempts, a daily report, a background job, and announcements.
final class Coordination: Service {
    private static let announcementsMax = 100

    private let peer: CachePeer
    private let announcements: MessageChannel<String>
    private let state = Mutex(ShopCoordination())

    init(peer: CachePeer) {
        self.peer = peer
        announcements = peer.channel("announcements", message: String.self)
    }

    func addRoutes(to router: Router<ShopContext>) {
        let logins = peer.rateLimiter("logins", key: String.self, limit: 5, per: .minutes(1))
        router.group()
            .add(middleware: RateLimitMiddleware(logins) { _, context in try context.parameters.require("user") })
            .post("/logins/:user") { _, _ in HTTPResponse.Status.noContent }

        router.post("/reports/:day") { [peer] _, context -> HTTPResponse.Status in
            let day = try context.parameters.require("day", as: UInt16.self)
            let isFirstClaim = try await peer.claim("report-\(day)", for: .hours(24))
            return isFirstClaim ? .created : .conflict
        }

        router.post("/announcements/:text") { [announcements] _, context -> HTTPResponse.Status in
            let text = try context.parameters.require("text")
            let wasPublished = await announcements.publish(text, to: "everyone")
            return wasPublished ? .accepted : .serviceUnavailable
        }

        router.get("/coordination") { _, _ in self.state.withLock { $0 } }
    }

    /// Competes for the background job and collects announcements, until the shop shuts down.
    func run() async throws {
        let stocktaking = peer.singleton("stocktaking", shutdownTimeout: .zero) { lease in
            self.state.withLock { $0.jobToken = lease.token }
            defer { self.state.withLock { $0.jobToken = nil } }
            // A real job would query the database in this loop. This one only shows where it runs.
            while true {
                try await Task.sleep(for: .minutes(1))
            }
        }
        async let job: Void = stocktaking.run()

        for await event in announcements.subscribe(to: "everyone").cancelOnGracefulShutdown() {
            if case .message(let text) = event {
                record(announcement: text)
            } else {
                record(announcement: nil)
            }
        }
        try await job
    }

    /// Adds an announcement to the latest ones. Nil records that announcements may have been lost.
    private func record(announcement: String?) {
        state.withLock { state in
            state.announcements.append(announcement)
            if state.announcements.count > Self.announcementsMax {
                state.announcements.removeFirst()
            }
        }
    }
}
