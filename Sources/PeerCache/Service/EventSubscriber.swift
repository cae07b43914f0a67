internal import PeerCacheEngine
internal import ServiceLifecycle

/// Buffers the undelivered events of one stream.
final class EventSubscriber: Sendable {
    private typealias Reader = UnsafeContinuation<PeerEvent?, Never>

    private static let bufferCapacity = 1024

    private struct State {
        /// The buffered events, oldest first. The events before index `readIndex` have already been delivered.
        var events: [PeerEvent] = []
        var readIndex = 0
        /// The readers that are waiting for an event. There is usually at most one.
        var readers: [Reader] = []
        var isFinished = false

        /// Removes and returns the oldest undelivered event.
        mutating func popEvent() -> PeerEvent? {
            guard readIndex < events.count else { return nil }
            let event = events[readIndex]
            readIndex += 1
            // Compact the buffer once more than half of it has been read, which keeps the amortized cost per event constant.
            if readIndex * 2 > events.count {
                events.removeFirst(readIndex)
                readIndex = 0
            }
            return event
        }
    }

    private let state = Lock(State())

    var isFinished: Bool { state.withLock { $0.isFinished } }

    /// Delivers or buffers an event. Returns false if the buffer is full.
    func offer(_ event: PeerEvent) -> Bool {
        let (isAccepted, reader): (Bool, Reader?) = state.withLock { state in
            if state.isFinished {
                return (true, nil)
            }
            if !state.readers.isEmpty {
                return (true, state.readers.removeFirst())
            }
            guard state.events.count - state.readIndex < Self.bufferCapacity else {
                return (false, nil)
            }
            state.events.append(event)
            return (true, nil)
        }
        reader?.resume(returning: event)
        return isAccepted
    }

    /// Replaces the buffered events. If a reader has caught up in the meantime and is waiting, it receives the first new event.
    func replaceBuffer(with events: [PeerEvent]) {
        let reader: Reader? = state.withLock { state in
            state.events = events
            guard !state.readers.isEmpty else {
                state.readIndex = 0
                return nil
            }
            state.readIndex = 1
            return state.readers.removeFirst()
        }
        reader?.resume(returning: events.first)
    }

    /// Ends the stream when the reader's service shuts down. The peer cannot do that, because it stops after that service.
    func nextUntilShutdown() async -> PeerEvent? {
        await withGracefulShutdownHandler {
            await next()
        } onGracefulShutdown: {
            self.finish()
        }
    }

    private func next() async -> PeerEvent? {
        await withUnsafeContinuation { continuation in
            let (event, hasEnded): (PeerEvent?, Bool) = state.withLock { state in
                if let event = state.popEvent() {
                    return (event, false)
                }
                if !state.isFinished {
                    state.readers.append(continuation)
                }
                return (nil, state.isFinished)
            }
            if event != nil || hasEnded {
                continuation.resume(returning: event)
            }
        }
    }

    /// Ends the stream. Buffered events are still delivered.
    func finish() {
        let readers = state.withLock { state in
            state.isFinished = true
            return exchange(&state.readers, with: [])
        }
        for reader in readers {
            reader.resume(returning: nil)
        }
    }
}
