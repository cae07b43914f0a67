internal import PeerCacheCore

/// Remembers the group that a resumed minority has left, because the rest of that group may still be running.
struct Separation: Sendable {
    /// The origin of that group. A peer that adopts this origin again has merged with it.
    let formerOrigin: ClockReading
    /// The number of members from which the missing ones count as replaced.
    let recoveredSize: Int
    /// Whether this peer's group has reached `recoveredSize` since it resumed.
    var hasRecovered = false
}
