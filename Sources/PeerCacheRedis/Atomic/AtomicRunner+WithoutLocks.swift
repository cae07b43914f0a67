internal import PeerCacheCore

/// The fallback for keys whose owners do not support locks.
extension AtomicRunner {
    /// Runs the command without locks. This is needed during a rolling deploy if some owners do not support locks. The keys change one at a
    /// time, each atomically. If a key has been written since it was read, the body runs again with the new value.
    func runKeyByKey(_ keys: [DatabaseKey]) async throws -> Reply {
        // Write the watched keys first, so that a conflict is found before other keys change. The loop takes keys from the end.
        let watched = Set(command.watched?.keys ?? [])
        let order: [DatabaseKey] = keys.filter { !watched.contains($0) } + keys.filter { watched.contains($0) }
        var states: [DatabaseKey: KeyState] = [:]
        func record(_ stored: StoredValue?, of key: DatabaseKey) throws(Interruption) {
            if command.watched?.hasChanged(key, KeyVersion(stored)) == true {
                throw .aborted(.nullList)
            }
            states[key] = KeyState(stored, server.limits)
        }

        for key in keys {
            // Read through a change that keeps the value, because `get` would run the loader.
            let stored = try await server.store(key.database).change(key.bytes) { (.keep, $0) }
            try record(stored, of: key)
        }

        var evaluation = try evaluate(states)
        var pending = order
        var written: Set<DatabaseKey> = []
        while let key = pending.popLast() {
            if written.contains(key) || evaluation.space.change(of: key) == .keep {
                continue
            }
            do {
                try await server.store(key.database).change(key.bytes) { stored in
                    // The key was written after it was read. Run the body again, and revisit all keys that are not written yet.
                    if stored?.stamp != states[key]?.stamp {
                        try record(stored, of: key)
                        evaluation = try evaluate(states)
                        pending = order
                    }
                    return (evaluation.space.change(of: key), ())
                }
            } catch _ where !written.isEmpty {
                // Some keys are already written. Do not reply with nil or `TRYAGAIN`, because the client would retry and write them twice.
                return .error("ERR the command may have written only some of its keys: one of them was changed or became unavailable")
            }
            if evaluation.space.change(of: key) != .keep {
                written.insert(key)
            }
        }
        return evaluation.reply
    }
}
