internal import Dispatch
internal import Logging
internal import NIOCore
internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport
internal import ServiceLifecycle

/// A peer of a ``TestCluster``, with an event loop of its own so that it can stand still alone.
final class TestMember: Sendable {
    private struct State {
        /// Holds the event loop up.
        var gate: DispatchSemaphore?
        var hasEnded = false
        var failure: (any Error)?
    }

    let peer: CachePeer
    private let eventLoops: any EventLoopGroup
    private let services: ServiceGroup
    private let kills: AsyncStream<Never>, killer: AsyncStream<Never>.Continuation
    private let changes = ChangeSignal()
    private let state = Lock(State())

    /// - Parameter eventLoops: of this peer alone; they end with it.
    init(_ peer: CachePeer, _ eventLoops: any EventLoopGroup) {
        self.peer = peer
        self.eventLoops = eventLoops
        services = ServiceGroup(configuration: ServiceGroupConfiguration(services: [peer], logger: peer.logger))
        (kills, killer) = AsyncStream.makeStream()
    }

    /// Until the peer has stopped or is killed.
    func run() async {
        let failure = await withTaskGroup(of: (any Error)?.self) { group in
            group.addTask {
                do { try await self.services.run() } catch { return error }
                return nil
            }
            group.addTask {
                for await _ in self.kills {}
                return nil
            }
            var failure: (any Error)?
            for await error in group {
                group.cancelAll()
                failure = failure ?? error
            }
            return failure
        }
        try? await eventLoops.shutdownGracefully()
        state.withLock { ($0.hasEnded, $0.failure) = (true, failure) }
        changes.notify()
    }

    /// Why the peer has ended by itself.
    var failure: (any Error)? { state.withLock { $0.hasEnded ? $0.failure ?? CancellationError() : nil } }

    private func waitForEnd() async { await changes.wait { state.withLock { $0.hasEnded } } }

    // MARK: Ends

    /// As SIGTERM does. Returns when the peer has handed its keys over and has stopped.
    func stop() async {
        goOn()
        await services.triggerGracefulShutdown()
        await waitForEnd()
    }

    /// As SIGKILL does. Returns when its port refuses.
    func kill() async {
        end()
        await waitForEnd()
    }

    /// As ``kill()``, without waiting.
    func end() {
        peer.kill()
        goOn()
        killer.finish()
    }

    // MARK: Standing still

    var isPaused: Bool { state.withLock { $0.gate != nil } }

    /// Returns when the event loop stands still.
    func pause() async {
        let gate = DispatchSemaphore(value: 0)
        let isNew = state.withLock { state in
            guard state.gate == nil, !state.hasEnded else { return false }
            state.gate = gate
            return true
        }
        guard isNew else { return }
        if let loop = eventLoops as? any SimulatedEventLoop { return loop.setPaused(true) }
        await withCheckedContinuation { continuation in
            eventLoops.next().execute {
                continuation.resume()
                gate.wait()
            }
        }
    }

    func goOn() {
        let gate = state.withLock { state in
            defer { state.gate = nil }
            return state.gate
        }
        gate?.signal()
        (eventLoops as? any SimulatedEventLoop)?.setPaused(false)
    }
}
