internal import PeerCacheEngine

/// What the owner of a key in another region says of what it was told or asked.
enum RegionAnswer: Hashable, Sendable {
    /// It has not confirmed.
    case none
    /// Nothing older is held there, and the key has this guard; zero: the cache takes no values there. To a value: it is held.
    case done(Stamp)
    /// Nothing older is held there, but the key may have been written there, too, and this region may not have heard of that.
    case unsure(Stamp)
    /// The key has another guard by now.
    case overtaken

    /// It is worth asking again after a while.
    var isForLater: Bool {
        switch self {
        case .none, .unsure: true
        case .done, .overtaken: false
        }
    }

    enum Step: Hashable, Sendable {
        case bring(seen: Stamp)
        /// Ask again soon.
        case ask(seen: Stamp)
        case stop
    }

    /// How the value follows its key there. It must not when the key was written there as well: both regions drop what they had then, and the database
    /// decides. So it is sent only when all that was written there before had been told here, and had not removed it here.
    /// - Parameter isHeld: this region still has the value, as looked up after the answer.
    func next(isHeld: Bool) -> Step {
        switch self {
        case .done(let seen) where seen > .zero && isHeld: .bring(seen: seen)
        case .unsure(let seen) where isHeld: .ask(seen: seen)
        case .none, .done, .unsure, .overtaken: .stop
        }
    }
}
