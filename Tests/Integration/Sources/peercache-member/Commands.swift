import Foundation
import PeerCache

/// What a test asks a member for, one line each, all at a time. Keys that begin with `fast` are of a cache with one acknowledgement, those
/// with `near` of one with near copies, those with `short` of one whose entries live for 3 s, all others of a strict one. The loader of
/// `near` has `0` for keys that end in `loaded`. Odd numbers are stored with a tag.
///
///     set KEY VALUE ID, remove KEY ID, get KEY ID, state ID, address ID, tag KEY VALUE COUNT ID, untag CACHE TAG ID
///
/// `tag` stores a value with the tags `t0`, `t1` and so on, and `untag` removes a tag from a cache.
///
/// Answers: `ID ok [VALUE]`, `ID miss`, `ID indeterminate`, `ID failed CODE`, and `ID ok MEMBERS SILENT REASONS` for the state: members
/// that hold slots, slots of strict caches without this peer's vote, and what stands against its readiness.
struct Commands: Sendable {
    private let peer: CachePeer
    private let strict: Cache<String, String>
    private let fast: Cache<String, String>
    private let near: Cache<String, String>
    private let short: Cache<String, String>
    private let application: ApplicationCaches

    init(_ peer: CachePeer) {
        self.peer = peer
        application = ApplicationCaches(peer)
        strict = peer.cache("strict", key: String.self, value: String.self, options: CacheOptions(copies: 3, readFrom: 2, ackedBy: 2))
        fast = peer.cache("fast", key: String.self, value: String.self, options: CacheOptions(copies: 3, nearFor: .zero))
        near = peer.cache("near", key: String.self, value: String.self) { $0.hasSuffix("loaded") ? "0" : nil }
        short = peer.cache("short", key: String.self, value: String.self, options: CacheOptions(ttl: .seconds(3)))
    }

    func start(_ line: String) {
        let words = line.split(separator: " ").map(String.init)
        guard let id = words.last else { return }
        Task {
            let answer = await answer(words)
            // One write of a short line: lines of different tasks do not mix.
            try? FileHandle.standardOutput.write(contentsOf: Data("\(id) \(answer)\n".utf8))
        }
    }

    private func answer(_ words: [String]) async -> String {
        do {
            if let answer = try await application.answer(words) { return answer }
            switch (words[0], words.count) {
            case ("set", 4) where Int(words[2]).map { $0 % 2 == 1 } == true:
                try await cache(words[1]).set(words[1], words[2], tags: ["odd"])
            case ("set", 4): try await cache(words[1]).set(words[1], words[2])
            case ("tag", 5): try await cache(words[1]).set(words[1], words[2], tags: (0..<(Int(words[3]) ?? 0)).map { "t\($0)" })
            case ("untag", 4): try await cache(words[1]).removeAll(tagged: words[2])
            case ("remove", 3): try await cache(words[1]).remove(words[1])
            case ("get", 3): return try await cache(words[1]).get(words[1]).map { "ok \($0)" } ?? "miss"
            case ("address", 2): return "ok \(peer.address ?? "")"
            case ("state", 2):
                let snapshot = peer.snapshot()
                return "ok \(snapshot.memberCount) \(snapshot.slotsSilent) \(peer.readiness.reasons.joined(separator: "; "))"
            default: return "failed unknownCommand"
            }
            return "ok"
        } catch let error as PeerCacheError {
            return error.code == .indeterminate ? "indeterminate" : "failed \(error.code)"
        } catch { return "failed \(type(of: error))" }
    }

    private func cache(_ key: String) -> Cache<String, String> {
        key.hasPrefix("fast") ? fast : key.hasPrefix("near") ? near : key.hasPrefix("short") ? short : strict
    }
}
