internal import PeerCacheEngine

/// The source that served a read.
public enum ReadSource: String, Sendable, Hashable, Codable {
    /// This process's near cache, which holds decoded values.
    case near
    /// This peer's own store, as the key's owner or as a replica that is in sync.
    case own
    /// The owner, over the network.
    case peer
    /// Another replica, because the owner did not respond.
    case fallback
    /// The loader.
    case loaded
    /// No source had a value, including the loader if there is one.
    case absent
}

extension ReadSource {
    init(_ source: ValueSource) {
        self =
            switch source {
            case .near:
                .near
            case .own:
                .own
            case .peer:
                .peer
            case .fallback:
                .fallback
            case .loaded:
                .loaded
            case .absent:
                .absent
            }
    }
}
