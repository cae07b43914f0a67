/// Helpers that compute stamps and expiry times from the cluster's clock.
extension Cluster {
    /// The current time, in milliseconds since 1970.
    package var milliseconds: UInt64 { now.milliseconds }

    /// The current time as a stamp. Its origin is zero because it does not belong to any peer's write.
    package var now: Stamp { Stamp(clock: clock.reading(), origin: 0) }

    package func tombstoneExpiry() -> Tick {
        Tick(milliseconds: milliseconds + ByteStore.tombstoneMilliseconds)
    }

    package func hasExpired(_ expiry: Tick?) -> Bool {
        guard let expiry else { return false }
        return clock.tick().isAtOrAfter(expiry)
    }

    package func makeStamp(above stamp: Stamp) -> Stamp {
        Stamp(clock: clock.nextReading(above: stamp.clock), origin: me.originTag)
    }

    /// Creates a stamp higher than `stamp`. Returns `nil` if the new stamp would be later than `limit`, in milliseconds since 1970.
    package func makeStamp(above stamp: Stamp, until limit: UInt64?) -> Stamp? {
        guard let limit else {
            return makeStamp(above: stamp)
        }
        guard let reading = clock.nextReading(above: stamp.clock, until: limit) else { return nil }
        return Stamp(clock: reading, origin: me.originTag)
    }

    /// Returns the time that has elapsed since `stamp` was created, or zero if the stamp is in the future.
    package func ageMilliseconds(of stamp: Stamp) -> UInt64 {
        max(milliseconds, stamp.milliseconds) - stamp.milliseconds
    }

    /// Returns the milliseconds left of a TTL that started at `stamp`. The result is rounded down, so that no copy outlives the TTL.
    package func millisecondsLeft(of ttl: Duration?, since stamp: Stamp) -> UInt64? {
        guard let ttl else { return nil }
        let total = UInt64(max(0, ttl.nanosecondsSaturating) / 1_000_000)
        let age = ageMilliseconds(of: stamp)
        return total > age ? total - age : 0
    }

    /// Returns the exact number of milliseconds until `expiry`. Rounding up to ticks could let a near-cache entry outlive the stored entry.
    package func millisecondsLeft(_ expiry: Tick?) -> UInt64? {
        guard let expiry else { return nil }
        let now = milliseconds
        let ticks = UInt64(max(0, Tick(milliseconds: now).distance(to: expiry)))
        guard ticks > 0 else { return 0 }
        let elapsedInTick = now % Tick.milliseconds
        return ticks * Tick.milliseconds - elapsedInTick
    }
}
