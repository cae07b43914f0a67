internal import PeerCacheEngine

/// How a key's owner in another region responded to an invalidation. The sender uses it to decide whether to send the new value too.
enum RegionResponse: Hashable, Sendable {
    /// The owner did not acknowledge the request.
    case none
    /// The owner has dropped any older value, or has stored the value that was sent. The stamp is the key's latest known stamp in the other
    /// region. It is zero if that region's cache does not accept values.
    case done(Stamp)
    /// The owner has dropped any older value. However, the other region may also have written the key, and not sent that write yet.
    case possibleConflict(Stamp)
    /// The key's latest known stamp has changed since the previous response.
    case stampChanged

    var needsDelay: Bool {
        switch self {
        case .none, .possibleConflict:
            true
        case .done, .stampChanged:
            false
        }
    }

    enum Step: Hashable, Sendable {
        case sendValue(seen: Stamp)
        case retry(seen: Stamp)
        case stop
    }

    /// Decides whether to send the value. If both regions wrote the key, both must drop it and reload it from the database. The value is
    /// therefore sent only if the other region reports no competing write and this region still has the value.
    /// - Parameter hasValue: Whether this region still has the value now that the response has arrived. A competing write may have
    ///   invalidated the value in the meantime.
    func next(hasValue: Bool) -> Step {
        switch self {
        case .done(let seen) where seen > .zero && hasValue:
            .sendValue(seen: seen)
        case .possibleConflict(let seen) where hasValue:
            .retry(seen: seen)
        case .none, .done, .possibleConflict, .stampChanged:
            .stop
        }
    }
}
