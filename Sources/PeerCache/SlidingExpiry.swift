/// Decides when a value whose lifetime counts from its last use gets a new expiry. Most uses then need no write.
enum SlidingExpiry {
    /// Whether a remaining time to live lies within the last eighth of `target`. Nil stands for a value that never expires.
    static func isCurrent(remaining: Duration?, target: Duration?) -> Bool {
        guard let remaining, let target else {
            return remaining == target
        }
        // Dividing a `Duration` is slow, and this runs for every request that has a session.
        return remaining <= target && remaining.attoseconds > target.attoseconds / 8 * 7
    }
}
