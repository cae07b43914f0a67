/// Decides when a value whose lifetime counts from its last use gets a new expiry. Most uses then need no write.
enum SlidingExpiry {
    /// Whether a remaining time to live lies within the last eighth of `target`. Nil stands for a value that never expires.
    static func isCurrent(remaining: Duration?, target: Duration?) -> Bool {
        guard let remaining, let target else {
            return remaining == target
        }
        return remaining <= target && remaining > target / 8 * 7
    }
}
