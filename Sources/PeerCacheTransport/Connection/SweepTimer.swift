internal import NIOCore
internal import PeerCacheCore

/// Sweeps a transport's connections on one event loop with a single timer, because a timer costs more than an idle connection's sweep.
///
/// It must be used only on its event loop.
final class SweepTimer {
    private struct Callback: NIOScheduledCallbackHandler, Sendable {
        let timer: NIOLoopBound<SweepTimer>

        func handleScheduledCallback(eventLoop: some EventLoop) {
            timer.value.fire()
        }
    }

    private let loop: any EventLoop
    private var handlers: [PeerChannelHandler] = []
    private var timer: NIOScheduledCallback?
    private var deadline = NIODeadline.distantFuture

    init(loop: any EventLoop) {
        self.loop = loop
    }

    func add(_ handler: PeerChannelHandler) {
        handlers.append(handler)
        schedule(noLaterThan: handler.sweepDeadline)
    }

    func remove(_ handler: PeerChannelHandler) {
        handlers.removeAll { $0 === handler }
        if handlers.isEmpty {
            timer.take()?.cancel()
            deadline = .distantFuture
        }
    }

    private func schedule(noLaterThan limit: NIODeadline) {
        guard limit < deadline else { return }
        timer?.cancel()
        deadline = limit
        let callback = Callback(timer: NIOLoopBound(self, eventLoop: loop))
        // This fails only if the event loop has shut down, which closes its connections.
        timer = try? loop.scheduleCallback(at: limit, handler: callback)
    }

    private func fire() {
        timer = nil
        deadline = .distantFuture
        let now = loop.now
        for handler in handlers where handler.sweepDeadline <= now {
            handler.sweep(at: loop.now)
        }
        if let next = handlers.lazy.map({ $0.sweepDeadline }).min() {
            schedule(noLaterThan: next)
        }
    }
}

extension PeerTransport {
    /// Must be called on `loop`.
    func sweepTimer(on loop: any EventLoop) -> SweepTimer {
        let bound = state.withLock { state in
            let timer = state.sweepTimers[ObjectIdentifier(loop)] ?? NIOLoopBound(SweepTimer(loop: loop), eventLoop: loop)
            state.sweepTimers[ObjectIdentifier(loop)] = timer
            return timer
        }
        return bound.value
    }
}
