import PeerCache

extension CacheOptions {
    /// Returns the reloadable preset with a time to live that outlasts every history, so that no expiry can hide a stale value.
    static func reloadable(copies: Int = 2) -> CacheOptions {
        var options = CacheOptions.reloadable(ttl: .hours(1))
        options.copies = copies
        return options
    }
}
