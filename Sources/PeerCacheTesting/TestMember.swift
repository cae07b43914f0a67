internal import Dispatch
internal import Logging
internal import NIOCore
internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport
internal import ServiceLifecycle

/// Runs one peer of a ``TestCluster``. Each peer has its own event loop, so that it can be paused independently.
final class TestMember: Sendable {
    private struct State {
        /// The semaphore that blocks the event loop while the peer is paused.
        var pauseSemaphore: DispatchSemaphore?
        var hasEnded = false
        var failure: (any Error)?
    }

    let peer: CachePeer
    private let eventLoops: any EventLoopGroup
    private let services: ServiceGroup
    private let killSignal: AsyncStream<Never>
    private let killContinuation: AsyncStream<Never>.Continuation
    private let changes = ChangeSignal()
    private let state = Lock(State())

    /// Creates a member that takes ownership of `eventLoops` and shuts them down when the peer stops.
    init(_ peer: CachePeer, _ eventLoops: any EventLoopGroup) {
        self.peer = peer
        self.eventLoops = eventLoops
        services = ServiceGroup(configuration: ServiceGroupConfiguration(services: [peer], logger: peer.logger))
        (killSignal, killContinuation) = AsyncStream.makeStream()
    }

    func run() async {
        let failure = await withTaskGroup(of: (any Error)?.self) { group in
            group.addTask {
                do {
                    try await self.services.run()
                } catch {
                    return error
                }
                return nil
            }
            group.addTask {
                for await _ in self.killSignal {}
                return nil
            }
            // Whichever task ends first cancels the other, so a kill cancels the peer.
            var failure: (any Error)?
            for await error in group {
                group.cancelAll()
                failure = failure ?? error
            }
            return failure
        }
        try? await eventLoops.shutdownGracefully()
        state.withLock { state in
            state.hasEnded = true
            state.failure = failure
        }
        changes.notify()
    }

    /// The error with which the peer ended, or nil if it is still running.
    var failure: (any Error)? {
        state.withLock { state in
            guard state.hasEnded else { return nil }
            return state.failure ?? CancellationError()
        }
    }

    private func waitForEnd() async {
        await changes.wait { state.withLock { $0.hasEnded } }
    }

    // MARK: Stopping

    /// Simulates SIGTERM, and returns once the peer has handed off its keys and stopped.
    func stop() async {
        resume()
        await services.triggerGracefulShutdown()
        await waitForEnd()
    }

    /// Simulates SIGKILL, and returns once the peer's port refuses connections.
    func kill() async {
        beginKill()
        await waitForEnd()
    }

    func beginKill() {
        peer.kill()
        resume()
        killContinuation.finish()
    }

    // MARK: Pausing

    var isPaused: Bool { state.withLock { $0.pauseSemaphore != nil } }

    /// Blocks the peer's event loop, and returns once it is blocked.
    func pause() async {
        let semaphore = DispatchSemaphore(value: 0)
        let isNew = state.withLock { state in
            guard state.pauseSemaphore == nil, !state.hasEnded else { return false }
            state.pauseSemaphore = semaphore
            return true
        }
        guard isNew else { return }
        if let loop = eventLoops as? any SimulatedEventLoop {
            loop.setPaused(true)
            return
        }
        await withCheckedContinuation { continuation in
            eventLoops.next().execute {
                continuation.resume()
                semaphore.wait()
            }
        }
    }

    func resume() {
        let semaphore = state.withLock { $0.pauseSemaphore.take() }
        semaphore?.signal()
        (eventLoops as? any SimulatedEventLoop)?.setPaused(false)
    }
}
