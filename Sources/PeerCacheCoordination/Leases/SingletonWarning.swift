internal import PeerCacheEngine

/// A likely mistake in a singleton's setup. ``SingletonStatus`` logs each kind once per name.
enum SingletonWarning: Hashable, Sendable {
    case neverRun
    case sharedName
    case runningOnObserver
    case abandonedByMembers

    var message: Logger.Message {
        switch self {
        case .neverRun:
            return "Singleton was created but never run; except in one-off commands, add it to `services` after the peer, or call `run()`"
        case .sharedName:
            return "Two singletons have the same name, so only one of them runs; give each singleton its own name"
        case .runningOnObserver:
            return "Singleton is running on an observer; do not start it in one-off commands, or confirm this with `allowingObservers()`"
        case .abandonedByMembers:
            return "No member is running the singleton, and this observer will not take over; start a member, or use `allowingObservers()`"
        }
    }
}
