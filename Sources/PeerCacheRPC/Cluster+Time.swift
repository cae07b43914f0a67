/// Stamps and lifetimes, by the cluster's clock.
extension Cluster {
    /// Milliseconds since 1970.
    package var milliseconds: UInt64 { now.milliseconds }

    /// The clock's reading as a stamp that no peer has minted.
    package var now: Stamp { Stamp(clock: clock.reading(), origin: 0) }

    package func tombstoneExpiry() -> Tick { Tick(milliseconds: milliseconds + ByteStore.tombstoneMilliseconds) }

    package func isOver(_ expiry: Tick?) -> Bool { expiry.map { clock.tick().isAtOrAfter($0) } ?? false }

    /// A stamp of this peer above `stamp`.
    package func mint(above stamp: Stamp) -> Stamp { Stamp(clock: clock.mint(above: stamp.clock), origin: me.originTag) }

    /// - Parameter limit: milliseconds since 1970: of a later stamp nil is returned. Nil: none.
    package func mint(above stamp: Stamp, until limit: UInt64?) -> Stamp? {
        guard let limit else { return mint(above: stamp) }
        return clock.mint(above: stamp.clock, until: limit).map { Stamp(clock: $0, origin: me.originTag) }
    }

    /// What is left of a time to live that counts from a stamp, in milliseconds, rounded down: nothing may outlive it.
    package func millisecondsLeft(of ttl: Duration?, since stamp: Stamp) -> UInt64? {
        guard let ttl else { return nil }
        let whole = UInt64(max(0, ttl.nanosecondsSaturating) / 1_000_000)
        let now = milliseconds
        let age = now > stamp.milliseconds ? now - stamp.milliseconds : 0
        return whole > age ? whole - age : 0
    }

    /// Time until a tick begins, in milliseconds. Not in whole ticks: rounded up, a near copy would outlive its entry.
    package func millisecondsLeft(_ expiry: Tick?) -> UInt64? {
        guard let expiry else { return nil }
        let now = milliseconds
        let ticks = UInt64(max(0, Tick(milliseconds: now).distance(to: expiry)))
        return ticks == 0 ? 0 : ticks * Tick.milliseconds - now % Tick.milliseconds
    }
}
