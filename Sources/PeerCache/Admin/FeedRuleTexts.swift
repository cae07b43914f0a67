internal import PeerCacheCore

/// The rules of this process's change feeds, as the pages of their caches show them. `PeerCacheCoordination` supplies them.
final class FeedRuleTexts: Sendable {
    /// The rules by the name of their feed.
    fileprivate let rules = Lock<[String: [(cache: String, text: String)]]>([:])

    func texts(forCache name: String) -> [String] {
        let feeds = rules.withLock { $0 }.sorted { $0.key < $1.key }
        return feeds.flatMap(\.value).filter { $0.cache == name }.map(\.text)
    }
}

extension CachePeer {
    /// Shows a change feed's rules on the admin page.
    package func showFeedRules(_ rules: [(cache: String, text: String)], ofFeed name: String) {
        metrics.recent.feedRules.rules.withLock { $0[name] = rules }
    }
}
