/// The rows and rules for which a ``FeedReader`` is responsible.
enum FeedScope: Equatable, Sendable {
    /// The holder reads all rows, and reports those that it rejects.
    case holder
    /// Another instance reads only the rows of these caches.
    case standby(caches: Set<String>)

    func includes(cache: String) -> Bool {
        switch self {
        case .holder:
            true
        case .standby(let caches):
            caches.contains(cache)
        }
    }
}
