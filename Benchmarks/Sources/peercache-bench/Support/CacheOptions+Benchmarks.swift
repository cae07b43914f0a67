import PeerCache

extension CacheOptions {
    /// Returns the reloadable preset with a time to live that outlasts every benchmark. The parameters have the preset's defaults.
    static func reloadable(copies: Int = 2, nearFor: Duration? = nil) -> CacheOptions {
        var options = CacheOptions.reloadable(ttl: .hours(24))
        options.copies = copies
        options.nearFor = nearFor
        return options
    }
}
