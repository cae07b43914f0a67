/// Keeps an unanswered attempt of a write from taking effect after its retry (`Protocol.md, "Request handling on the owner"`).
///
/// Suppose an attempt is stuck on an old connection. The caller retries on a new connection and later removes the key. If the stuck attempt
/// arrived now, it would bring the value back. So every write carries a *fence*, the start time of its caller's last unanswered attempt,
/// and the owner refuses attempts that began at or before the highest fence it has seen. One fence for all callers is enough, because a
/// caller whose current attempt is refused simply retries.
final class WriteFence: Sendable {
    /// Both values are clock readings. Relaxed ordering is enough, because a write raises the fence before it takes the store's lock, and
    /// later writes of that key check the fence under the same lock.
    private let lastUnanswered = Atomic<UInt64>(0)
    private let fence = Atomic<UInt64>(0)

    /// Resets the fence, because the clock has moved backwards.
    func reset() {
        lastUnanswered.store(0, ordering: .relaxed)
        fence.store(0, ordering: .relaxed)
    }

    // MARK: At the caller

    /// Sends one attempt of a write. If there is no response, the attempt's start time becomes the fence that later attempts carry.
    /// - Parameter send: Sends the request, which must carry the given start time and fence.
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
    /// - Parameter start: When the attempt began, or zero if the write is never repeated.
    func rejects(start: Stamp) -> Bool { start.clock != 0 && start.clock <= fence.load(ordering: .relaxed) }
}
