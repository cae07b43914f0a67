internal import PeerCache
internal import PeerCacheEngine

/// Holds the state that all handles with the same name share within one peer, such as a rate limiter's counters.
final class NamedStates<State: Sendable>: Sendable {
    private let states = Lock(SortedMap<String, State>())

    /// All states, sorted by name.
    var all: [State] { states.withLock { Array($0.values) } }

    subscript(name: String) -> State? { states.withLock { $0[name] } }

    func state(named name: String, orAdd make: () -> State) -> State {
        states.withLock { states in
            if let existing = states[name] {
                return existing
            }
            let added = make()
            states[name] = added
            return added
        }
    }

    /// Returns a metric with one sample for each name.
    func metric(_ name: String, _ help: String, label: String, _ read: (State) -> UInt64) -> PluginMetric {
        let snapshot = states.withLock { $0 }
        let samples = zip(snapshot.keys, snapshot.values).map { name, state in (name, read(state)) }
        return PluginMetric(name, help, label: label, samples: samples)
    }
}
