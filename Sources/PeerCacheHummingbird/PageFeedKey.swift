#if Hummingbird
internal import PeerCache
internal import PeerCacheCoordination

/// The key type that a change feed sees for a ``ResponseCache``. It makes the feed reject the rows that no page can match, such as a
/// product's ID as a key. The feed would otherwise acknowledge them, and the page would stay stale without a warning.
struct PageFeedKey: RawRepresentable, TagRestrictingKey {
    let rawValue: String

    init(rawValue: String) {
        self.rawValue = rawValue
    }

    /// Accepts a host and a path with a newline between them, which is the form of ``ResponseCache/key(_:_:)``.
    init?(keyText: String) {
        let parts = keyText.split(separator: "\n", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, let key = ResponseCache.key(String(parts[0]), String(parts[1])) else { return nil }
        rawValue = key
    }

    static func canBeTag(_ text: String) -> Bool {
        !text.contains(where: \.separatesCacheTags)
    }
}
#endif
