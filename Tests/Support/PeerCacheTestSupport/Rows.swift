import PeerCacheCore

/// A database that counts its queries.
final class Rows: Sendable {
    private let state = Lock<(rows: [Int: String], queries: Int)>(([:], 0))

    subscript(id: Int) -> String? {
        get { state.withLock { $0.rows[id] } }
    }

    var queries: Int { state.withLock { $0.queries } }

    func set(_ id: Int, _ row: String?) {
        state.withLock { $0.rows[id] = row }
    }

    func query(_ id: Int) -> String? {
        state.withLock { state in
            state.queries += 1
            return state.rows[id]
        }
    }
}
