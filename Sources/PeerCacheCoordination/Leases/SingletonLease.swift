internal import PeerCacheEngine

/// An instance's right to run a ``Singleton``'s work. The instance renews it in the background while the work runs.
public final class SingletonLease: Sendable {
    /// How long the lease is valid after a successful renewal was sent. This is long enough for the cluster to replace a lost machine that
    /// owned the lease's key.
    static let validity = TimeSpan.seconds(9)
    /// How long another instance must see no renewal before it takes over. The difference from `validity` gives cancelled work
    /// time to end.
    static let takeoverDelay = TimeSpan.seconds(11)
    /// How long an observer waits for a member to take a lease before it treats the lease as unused.
    /// A command such as a migration usually ends sooner.
    static let observerDelay = TimeSpan.seconds(60)
    static let renewalInterval = Duration.seconds(1)

    /// The fencing token, which is higher than the token of every earlier holder. Store it with the work's writes, and make the database
    /// reject writes with a lower token.
    public let token: Int64
    private let validUntil: Atomic<MonotonicTime>

    /// - Parameter requestedAt: The value of `ClusterClock.continuousNow` before the record was written. That clock includes
    ///   suspensions of the machine, during which the other instances keep counting.
    init(token: Int64, requestedAt: MonotonicTime) {
        self.token = token
        validUntil = Atomic(requestedAt + Self.validity)
    }

    /// Whether the lease is still valid. This reads the clock, so it is false right after a long pause of the process, even if the work has
    /// not been cancelled yet. The process can still be paused just after the check. A hypervisor's suspend stops the clock, so the
    /// lease can appear valid after such a pause.
    public var isHeld: Bool { ClusterClock.continuousNow < validUntil.load(ordering: .relaxed) }

    /// Extends the lease. A lease that has lapsed stays invalid, because its work may already have been cancelled.
    func renewed(requestedAt: MonotonicTime) {
        if isHeld {
            validUntil.store(requestedAt + Self.validity, ordering: .relaxed)
        }
    }

    func end() {
        validUntil.store(.distantPast, ordering: .relaxed)
    }
}
