import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

private protocol LifecycleHandler {
    func shutdownAsync(_ app: Application) async
}

/// A stub of the parts of Vapor's `Application` that the sample uses.
private final class Application {
    struct Environment {
        let arguments: [String]
    }

    struct Lifecycle {
        var handlers: [any LifecycleHandler] = []

        mutating func use(_ handler: any LifecycleHandler) {
            handlers.append(handler)
        }
    }

    let environment: Environment
    let logger = Logger(label: "application")
    var lifecycle = Lifecycle()

    init(arguments: [String]) {
        environment = Environment(arguments: ["App"] + arguments)
    }
}

/// The sample from `docs/vapor.md`.
private struct Job: LifecycleHandler {
    let group: ServiceGroup
    let task: Task<Void?, Never>

    static func start(_ service: any Service, in app: Application) {
        let command = app.environment.arguments.dropFirst().first ?? "serve"
        guard command == "serve" || command.hasPrefix("-") else { return }
        let group = ServiceGroup(services: [service], logger: app.logger)
        app.lifecycle.use(Job(group: group, task: Task { try? await group.run() }))
    }

    func shutdownAsync(_ app: Application) async {
        await group.triggerGracefulShutdown()
        _ = await task.value
    }
}

@Suite(.simulated, .timeLimit(.minutes(1))) struct VaporJobSampleTests {
    /// Shuts the application down during the singleton's second step, and returns the number of finished steps.
    private func finishedSteps(arguments: [String]) async throws -> Int {
        let peer = try CachePeer.alone()
        let finishedCount = Lock(0)
        let cleanup = peer.singleton("cleanup") {
            while !Task.isShuttingDownGracefully {
                try await ClusterClock.sleep(for: .milliseconds(800))
                finishedCount.withLock { $0 += 1 }
            }
        }
        let app = Application(arguments: arguments)
        Job.start(cleanup, in: app)
        try await ClusterClock.sleep(for: .seconds(1))
        for handler in app.lifecycle.handlers {
            await handler.shutdownAsync(app)
        }
        return finishedCount.withLock { $0 }
    }

    @Test func serverFinishesTheCurrentStepAtShutdown() async throws {
        #expect(try await finishedSteps(arguments: []) == 2)
        #expect(try await finishedSteps(arguments: ["serve", "--port", "8080"]) == 2)
    }

    @Test func migrationDoesNotRunTheSingleton() async throws {
        #expect(try await finishedSteps(arguments: ["migrate", "--yes"]) == 0)
    }
}
