import Foundation
import PeerCacheCore
import PeerCacheTestTraits
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests the exit status of a command. Each command runs in a process of its own, together with its server.
@Suite(.realTime, .timeLimit(.minutes(2))) struct CommandExitTests {
    /// Lists only the command itself.
    private final class OwnAddress: PeerDiscovery {
        let peer = Lock<CachePeer?>(nil)

        func peers() async throws -> [String] {
            [peer.withLock { $0?.address }].compactMap(\.self)
        }
    }

    private struct Command {
        let process: CacheProcess
        let prices: Cache<Int, String>

        init(isServerReachable: Bool, checksExit: Bool = true) async throws {
            if checksExit {
                CommandExit.installCheck()
            }
            let server = try CachePeer(configuration: testConfiguration())
            _ = server.cache("prices", key: Int.self, value: String.self, options: .reloadable())
            try await server.start()
            let address = try #require(server.address)
            process = try CacheProcess(cluster: "test", mode: .command, environment: [:]) { configuration in
                configuration = testConfiguration(seeds: [address])
                configuration.role = .observer
                if !isServerReachable {
                    configuration.requestTimeout = .milliseconds(10)
                    configuration.handOverTimeout = .zero
                }
            }
            prices = process.peer.cache("prices", key: Int.self, value: String.self, options: .reloadable())
            if !isServerReachable {
                process.peer.partition(from: [address])
            }
        }
    }

    @Test func commandThatDeliversItsInvalidationsSucceeds() async {
        await #expect(processExitsWith: .success) {
            let command = try await Command(isServerReachable: true)
            try await command.process.start()
            await command.prices.invalidate(1)
            await command.process.stop()
        }
    }

    @Test func commandWithoutInvalidationsNeedsNoServer() async {
        await #expect(processExitsWith: .success) {
            let command = try await Command(isServerReachable: false)
            try await command.process.start()
            await command.process.stop()
        }
    }

    @Test func commandFinishesItsCleanupAndThenFails() async throws {
        let result = try await #require(processExitsWith: .exitCode(1), observing: [\.standardOutputContent, \.standardErrorContent]) {
            let command = try await Command(isServerReachable: false)
            try await command.process.start()
            await command.prices.invalidate(1)
            await command.process.stop()
            print("The database is closed.")
            // The testing library discards all output that follows the end of this closure.
            exit(EXIT_SUCCESS)
        }
        #expect(String(decoding: result.standardOutputContent, as: UTF8.self).contains("The database is closed."))
        #expect(String(decoding: result.standardErrorContent, as: UTF8.self).contains("1 invalidation was not delivered"))
    }

    @Test func commandDoesNotChangeTheStatusOfATestRunner() async {
        await #expect(processExitsWith: .success) {
            let command = try await Command(isServerReachable: false, checksExit: false)
            await command.prices.invalidate(1)
            #expect(command.process.peer.undeliveredInvalidationCount == 1)
        }
    }

    @Test func failureOfAnEarlierCommandIsKept() async {
        await #expect(processExitsWith: .exitCode(1)) {
            let first = try await Command(isServerReachable: false)
            await first.prices.invalidate(1)
            await first.process.stop()
            _ = try await Command(isServerReachable: true)
        }
    }

    @Test func memberThatFindsNoServerFails() async {
        await #expect(processExitsWith: .exitCode(1)) {
            let discovery = OwnAddress()
            CommandExit.installCheck()
            let process = try CacheProcess(cluster: "test", mode: .command, environment: [:]) { configuration in
                configuration = testConfiguration()
                configuration.discovery = .custom(discovery)
            }
            discovery.peer.withLock { $0 = process.peer }
            let prices = process.peer.cache("prices", key: Int.self, value: String.self, options: .reloadable())
            try await process.start()
            try await eventually("the command is ready", seconds: 90) { process.peer.readiness.isReady }
            await prices.invalidate(1)
            await process.stop()
            #expect(process.peer.hasInvalidatedAlone)
        }
    }

    @Test func commandInAServiceGroupFails() async {
        await #expect(processExitsWith: .exitCode(1)) {
            let command = try await Command(isServerReachable: false)
            let group = ServiceGroup(services: command.process.services, logger: command.process.peer.logger)
            async let running: Void = group.run()
            try await eventually("the peer has started") { command.process.peer.hasStarted }
            await command.prices.invalidateAll()
            await group.triggerGracefulShutdown()
            try await running
        }
    }

    @Test func commandThatIsNeverStoppedFails() async {
        await #expect(processExitsWith: .exitCode(1)) {
            let command = try await Command(isServerReachable: false)
            try await command.process.start()
            await command.prices.invalidate(tagged: "sale")
        }
    }

    @Test func commandThatInvalidatesAfterItsStopFails() async {
        await #expect(processExitsWith: .exitCode(1)) {
            let command = try await Command(isServerReachable: true)
            try await command.process.start()
            await command.process.stop()
            await command.prices.invalidate(1)
        }
    }
}
