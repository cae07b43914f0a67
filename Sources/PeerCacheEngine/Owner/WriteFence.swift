/// Keeps an unanswered attempt of a write from taking effect after its retry (`Protocol.md, "Request handling on the owner"`).
///
/// An attempt can be stuck on an old connection while the caller retries on a new connection and then removes the key. So every write
/// carries a *fence*: the start time of its caller's last unanswered attempt. The owner refuses writes that began at or before the fence.
/// All callers can share one fence, because a caller that is still waiting for a refused write simply retries.
final class WriteFence: Sendable {
    /// This and `fence` are clock readings. The store's lock orders a write that raises the fence before later checks of the same key.
    private let lastUnanswered = Atomic<UInt64>(0)
    private let fence = Atomic<UInt64>(0)

    /// Resets the fence, because the clock has moved backwards.
    func reset() {
        lastUnanswered.store(0, ordering: .relaxed)
        fence.store(0, ordering: .relaxed)
    }

    // MARK: At the caller

    /// Sends one attempt of a write. If there is no response, the attempt is recorded so that its retry can fence it.
    ///
    /// - Parameter send: Receives the times that the request has to carry.
    func attempt(at clock: ClusterClock, _ send: (_ startStamp: Stamp, _ fence: Stamp) async -> Response) async -> Response {
        let startStamp = clock.nextReading(above: 0)
        let response = await send(Stamp(clock: startStamp, origin: 0), Stamp(clock: lastUnanswered.load(ordering: .relaxed), origin: 0))
        // Ignore a start time that is now in the future, which happens if the clock moved backwards during the attempt.
        if case .unanswered(let failure) = response, failure == .closed || failure == .timedOut, startStamp <= clock.reading() {
            lastUnanswered.max(startStamp, ordering: .relaxed)
        }
        return response
    }

    // MARK: At the owner

    /// Raises the fence to the time that a request carries. A time in the future is ignored, because it would block all writes.
    func raise(to stamp: Stamp, _ clock: ClusterClock) {
        guard stamp.clock > fence.load(ordering: .relaxed), stamp.clock <= clock.reading() else { return }
        fence.max(stamp.clock, ordering: .relaxed)
    }

    /// Whether a write must be refused. Call this under the store's lock.
    ///
    /// - Parameter start: When the attempt began, or zero if the write is never repeated.
    func rejects(start: Stamp) -> Bool { start.clock != 0 && start.clock <= fence.load(ordering: .relaxed) }
}
