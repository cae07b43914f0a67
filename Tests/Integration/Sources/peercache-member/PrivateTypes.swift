import PeerCache

private struct RowID: CacheKey, RawRepresentable {
    let rawValue: Int
}

private struct Row: Codable {
    let writer: String
}

/// Values of `private` and function-local types, whose reflected names differ between processes. Each holds the ID of its writer.
///
///     writePrivate KEY ID    writes a numeric key to each cache, and reloads the everywhere value
///     readPrivate KEY ID     answers with the writers of those four values
struct PrivateTypes: Sendable {
    private struct Accessors: Sendable {
        let write: @Sendable (Int) async throws -> Void
        let read: @Sendable (Int) async throws -> String?
    }

    private let values: [Accessors]

    init(_ peer: CachePeer) {
        struct LocalRow: Codable {
            let row: Row
        }

        let row = Row(writer: peer.id)
        // A cache-only cache would not compare the names of its value types.
        let options = CacheOptions.reloadable(ttl: .hours(1))
        let keys = peer.cache("private-keys", key: RowID.self, value: String.self, options: options)
        let rows = peer.cache("private-values", key: Int.self, value: Row.self, options: options)
        let lists = peer.cache("local-values", key: Int.self, value: [LocalRow].self, options: options)
        let settings = peer.everywhere("local-settings", initially: [LocalRow](), refreshEvery: .seconds(3600)) { [LocalRow(row: row)] }
        values = [
            Accessors(write: { try await keys.set(RowID(rawValue: $0), row.writer) }, read: { try await keys.get(RowID(rawValue: $0)) }),
            Accessors(write: { try await rows.set($0, row) }, read: { try await rows.get($0)?.writer }),
            Accessors(write: { try await lists.set($0, [LocalRow(row: row)]) }, read: { try await lists.get($0)?.first?.row.writer }),
            Accessors(write: { _ in try await settings.reload() }, read: { _ in settings.value.first?.row.writer }),
        ]
    }

    /// Runs a command and returns its answer, or returns nil if the command is not one of those listed above.
    func answer(_ words: [String]) async throws -> String? {
        guard words.count == 3, let key = Int(words[1]) else { return nil }
        switch words[0] {
        case "writePrivate":
            for value in values {
                try await value.write(key)
            }
            return "ok"
        case "readPrivate":
            var answer = ["ok"]
            for value in values {
                answer.append(try await value.read(key) ?? "miss")
            }
            return answer.joined(separator: " ")
        default:
            return nil
        }
    }
}
