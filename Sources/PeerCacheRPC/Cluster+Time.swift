/// Helpers that compute stamps and expiry times from the cluster's clock.
extension Cluster {
    /// The current cluster time.
    package var time: WallTime { now.time }

    /// The current time as a stamp. Its origin is zero because it does not belong to any peer's write.
    package var now: Stamp { Stamp(clock: clock.reading(), origin: 0) }

    package func tombstoneExpiry() -> Tick {
        Tick(at: time + ByteStore.tombstoneLifetime)
    }

    package func hasExpired(_ expiry: Tick?) -> Bool {
        guard let expiry else { return false }
        return clock.tick().isAtOrAfter(expiry)
    }

    package func makeStamp(above stamp: Stamp) -> Stamp {
        Stamp(clock: clock.nextReading(above: stamp.clock), origin: me.originTag)
    }

    /// Creates a stamp higher than `stamp`. Returns `nil` if the new stamp would be later than `limit`.
    package func makeStamp(above stamp: Stamp, until limit: WallTime?) -> Stamp? {
        guard let limit else {
            return makeStamp(above: stamp)
        }
        guard let reading = clock.nextReading(above: stamp.clock, until: limit) else { return nil }
        return Stamp(clock: reading, origin: me.originTag)
    }

    /// Returns the time that has elapsed since `stamp` was created, or zero if the stamp is in the future.
    package func age(of stamp: Stamp) -> TimeSpan {
        max(.zero, time - stamp.time)
    }

    /// Returns what is left of a TTL that started at `stamp`. The result is rounded down, so that no copy outlives the TTL.
    package func timeLeft(of ttl: Duration?, since stamp: Stamp) -> TimeToLive? {
        guard let ttl else { return nil }
        return TimeToLive(roundingDown: TimeSpan(ttl)) - age(of: stamp)
    }

    /// Returns the exact time until `expiry`. Rounding up to ticks could let a near-cache entry outlive the stored entry.
    package func timeLeft(until expiry: Tick?) -> TimeToLive? {
        expiry?.timeLeft(at: time)
    }
}
