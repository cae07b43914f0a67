import Foundation
import PeerCache
import PeerCacheCoordination

/// Rate limits, claims, a singleton and a channel, for the upgrade tests and the fault-injection test.
///
///     take KEY ID           answers `ok 0` (denied), `ok 1` (allowed) or `ok 2` (allowed by a local count); the limit is ten per hour
///     refund KEY ID         gives back one request; like `reset KEY ID`, answers `ok` or `indeterminate`
///     claim NAME ID         answers `ok 0` (refused) or `ok 1` (granted)
///     publish feed-N ID     publishes the number N
///     receive N ID          waits up to 30 s for the number N to be published, and answers `ok` or `miss`
///     coordinate ID         subscribes to the channel, and starts competing for the singleton
///
/// After `coordinate`, the member prints events with ``report(_:_:at:)``.
struct CoordinationCommands: Sendable {
    let peer: CachePeer

    private var limiter: RateLimiter<String> { peer.rateLimiter("limits", key: String.self, limit: 10, per: .hours(1)) }
    private var feed: MessageChannel<Int> { peer.channel("feed", message: Int.self) }

    /// Runs a command and returns its answer, or returns nil if the command is not one of those listed above.
    func answer(_ words: [String]) async throws -> String? {
        switch (words[0], words.count) {
        case ("take", 3):
            let decision = await limiter.take(words[1])
            return "ok \(!decision.isAllowed ? 0 : decision.isLocal ? 2 : 1)"
        case ("refund", 3):
            return await limiter.refund(words[1]) ? "ok" : "indeterminate"
        case ("reset", 3):
            return await limiter.reset(words[1]) ? "ok" : "indeterminate"
        case ("claim", 3):
            return try await peer.claim(words[1], for: .hours(1)) ? "ok 1" : "ok 0"
        case ("publish", 3):
            guard let number = Int(words[1].dropFirst("feed-".count)) else { return nil }
            return await feed.publish(number, to: "all") ? "ok" : "failed notRunning"
        case ("receive", 3):
            guard let number = Int(words[1]) else { return nil }
            return await receive(number) ? "ok" : "miss"
        case ("coordinate", 2):
            subscribe()
            runSingleton()
            return "ok"
        default:
            return nil
        }
    }

    private func receive(_ number: Int) async -> Bool {
        await withTaskGroup(of: Bool.self) { group in
            defer { group.cancelAll() }
            group.addTask {
                for await event in feed.subscribe(to: "all") {
                    if case .message(let received) = event, received == number {
                        return true
                    }
                }
                return false
            }
            group.addTask {
                try? await Task.sleep(for: .seconds(30))
                return false
            }
            return await group.next() ?? false
        }
    }

    private func subscribe() {
        let events = feed.subscribe(to: "all")
        report("subscribed")
        Task {
            for await event in events {
                if case .message(let number) = event {
                    report("message", number)
                } else {
                    report("missed")
                }
            }
        }
    }

    private func runSingleton() {
        let singleton = peer.singleton("job") { lease in
            while true {
                // Read the time first. If the lease is held afterwards, it was also held at that time, even if the process was paused.
                let time = DispatchTime.now()
                report(lease.isHeld ? "work" : "work-without-lease", Int(lease.token), at: time)
                try await Task.sleep(for: .milliseconds(50))
            }
        }
        Task { try await singleton.run() }
    }
}
