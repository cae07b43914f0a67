import PeerCache
import PeerCacheCore
import PeerCacheTransport

/// An in-memory tier store that a test can make fail, hang or restart from a snapshot.
final class BreakableStore: TierStore {
    enum Mode: Sendable {
        case works
        case fails
        case hangs
        case hangsIgnoringCancellation
    }

    struct Broken: Error {}

    private struct State {
        var mode = Mode.works
        var latency = Duration.zero
        var name = "first"
        var reads = 0
        var connects = 0
        var items: [[UInt8]: [UInt8]] = [:]
        var snapshot: [[UInt8]: [UInt8]] = [:]
    }

    private let state = Lock(State())

    func setMode(_ mode: Mode) {
        state.withLock { $0.mode = mode }
    }

    /// Delays every response.
    func setLatency(_ latency: Duration) {
        state.withLock { $0.latency = latency }
    }

    /// Evicts a key, as a full server evicts its least recently used keys.
    func drop(_ key: [UInt8]) {
        state.withLock { _ = $0.items.removeValue(forKey: key) }
    }

    subscript(key: [UInt8]) -> [UInt8]? { state.withLock { $0.items[key] } }

    func put(_ key: [UInt8], _ value: [UInt8]) {
        state.withLock { $0.items[key] = value }
    }

    func save() {
        state.withLock { $0.snapshot = $0.items }
    }

    /// Simulates a server restart from the last saved snapshot.
    func restart(as name: String) {
        state.withLock {
            $0.name = name
            $0.items = $0.snapshot
        }
    }

    var reads: Int { state.withLock { $0.reads } }
    var connects: Int { state.withLock { $0.connects } }

    private func applyMode() async throws {
        let latency = state.withLock { $0.latency }
        if latency > .zero {
            try await ClusterClock.sleep(for: latency)
        }
        while true {
            switch state.withLock({ $0.mode }) {
            case .works:
                return
            case .fails:
                throw Broken()
            case .hangs:
                try await ClusterClock.sleep(for: .milliseconds(5))
            // Sleep in a detached task so that cancellation has no effect.
            case .hangsIgnoringCancellation:
                _ = await Task.detached { try? await ClusterClock.sleep(for: .milliseconds(5)) }.value
            }
        }
    }

    func connect() async throws -> String {
        state.withLock { $0.connects += 1 }
        try await applyMode()
        return state.withLock { $0.name }
    }

    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        // Read before hanging, so that a delayed response contains the values from the time of the request.
        let values = state.withLock { state in
            state.reads += 1
            return keys.map { state.items[$0] }
        }
        try await applyMode()
        return values
    }

    func write(_ entries: [TierEntry]) async throws -> [Bool] {
        try await applyMode()
        return state.withLock { state in
            entries.map { entry in
                if let old = state.items[entry.key], TierEntry.version(of: old) > entry.version {
                    return false
                }
                state.items[entry.key] = entry.value
                return true
            }
        }
    }
}

/// A data source that counts its loads.
final class CountingSource: Sendable {
    private let state = Lock<(values: [Int: String], loads: Int)>(([:], 0))

    subscript(key: Int) -> String? {
        get { state.withLock { $0.values[key] } }
        set { state.withLock { $0.values[key] = newValue } }
    }

    var loads: Int { state.withLock { $0.loads } }

    func load(_ key: Int) -> String? {
        state.withLock { state in
            state.loads += 1
            return state.values[key]
        }
    }
}
