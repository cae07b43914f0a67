internal import PeerCacheCore
internal import PeerCacheTransport

/// A Lua script that a client has sent with `EVAL` or `SCRIPT LOAD`.
struct Script: Sendable {
    let text: [UInt8]
    /// The SHA-1 digest of the source, in hexadecimal.
    let digest: String
    let known: KnownScript?

    init(_ text: [UInt8], digest: String? = nil) {
        self.text = text
        self.digest = digest ?? Self.digest(text)
        known = KnownScript.find(text)
    }

    static func digest(_ text: some Sequence<UInt8>) -> String {
        Cryptography.sha1(Array(text)).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}

/// A bounded cache of scripts by digest, for `EVALSHA`. Eviction is safe because clients resend a script that the server no longer has.
final class ScriptCache: Sendable {
    private static let countMax = 512
    private static let bytesMax = 4 << 20

    private struct State {
        var scripts: [String: Script] = [:]
        /// The digests in insertion order, oldest first.
        var order: [String] = []
        var bytes = 0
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
        state.withLock { state in
            guard text.count <= Self.bytesMax, state.scripts.updateValue(script, forKey: digest) == nil else { return }
            state.order.append(digest)
            state.bytes += text.count
            while state.order.count > Self.countMax || state.bytes > Self.bytesMax {
                state.bytes -= state.scripts.removeValue(forKey: state.order.removeFirst())?.text.count ?? 0
            }
        }
        return script
    }

    func remove(_ digest: String) {
        state.withLock { state in
            state.bytes -= state.scripts.removeValue(forKey: digest)?.text.count ?? 0
            state.order.removeAll { $0 == digest }
        }
    }

    func removeAll() {
        state.withLock { $0 = State() }
    }
}
