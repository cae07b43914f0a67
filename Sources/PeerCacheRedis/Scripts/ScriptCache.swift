internal import PeerCacheCore

/// A bounded cache of scripts by digest, for `EVALSHA`. Eviction is safe because clients resend a script that the server no longer has.
final class ScriptCache: Sendable {
    private static let countMax = 512
    private static let bytesMax = 4 << 20

    private struct State {
        var scripts: [String: Script] = [:]
        /// The digests in insertion order, oldest first.
        var order: [String] = []
        var bytes = 0

        mutating func insert(_ script: Script) {
            let previous = scripts.updateValue(script, forKey: script.digest)
            guard previous == nil else { return }
            order.append(script.digest)
            bytes += script.text.count

            while order.count > ScriptCache.countMax || bytes > ScriptCache.bytesMax {
                remove(order[0])
            }
        }

        mutating func remove(_ digest: String) {
            guard let script = scripts.removeValue(forKey: digest) else { return }
            bytes -= script.text.count
            order.removeAll { $0 == digest }
        }
    }

    private let state = Lock(State())

    func find(_ digest: String) -> Script? {
        state.withLock { $0.scripts[digest] }
    }

    func load(_ text: [UInt8]) -> Script {
        let digest = Script.digest(text)
        if let script = find(digest) {
            return script
        }
        let script = Script(text, digest: digest)
        if text.count <= Self.bytesMax {
            state.withLock { $0.insert(script) }
        }
        return script
    }

    func remove(_ digest: String) {
        state.withLock { $0.remove(digest) }
    }

    func removeAll() {
        state.withLock { $0 = State() }
    }
}
