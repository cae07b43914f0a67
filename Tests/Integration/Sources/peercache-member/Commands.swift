import Foundation
import PeerCache

/// Executes the commands that a test writes to a member's standard input. Each line is one command, and commands run concurrently.
///
///     set KEY VALUE ID, remove KEY ID, get KEY ID, state ID, voters ID, address ID, tag KEY VALUE COUNT ID, untag CACHE TAG ID
///
/// The key's prefix selects the cache:
/// - `fast` is reloadable, so it needs one acknowledgement per write.
/// - `near` has a near cache, and a loader that returns `0` for keys that end in `loaded`.
/// - `short` has a TTL of 3 s.
/// - All other keys use a strict cache.
///
/// `set` adds a tag if the value is an odd number. `tag` stores a value with the tags `t0`, `t1` and so on, and `untag` removes a tag from
/// a cache.
///
/// The response is `ID ok [VALUE]`, `ID miss`, `ID indeterminate` or `ID failed CODE`.
///
/// `watch CACHE COMMAND… ID` runs a read, and adds `near` or `replica` to its response if the member's near cache or its own copy has
/// certainly served it.
///
/// `state` responds with `ID ok MEMBERS SILENT REASONS`:
/// - `MEMBERS` is the number of members that hold slots.
/// - `SILENT` is the number of strict-cache slots on which this peer does not vote yet.
/// - `REASONS` lists why this peer is not ready.
///
/// `voters` responds with `ID ok SILENT PEER…`, where the peers are the sorted IDs of the members that hold slots.
struct Commands: Sendable {
    private let peer: CachePeer
    private let strict: Cache<String, String>
    private let fast: Cache<String, String>
    private let near: Cache<String, String>
    private let short: Cache<String, String>
    private let application: ApplicationCaches
    private let derived: DerivedCaches
    private let decoding: DecodingCaches?
    private let gated: GatedCaches?
    private let logins: Logins?
    private let renewing: RenewingCaches?
    private let privateTypes: PrivateTypes?
    private let releases: ReleaseCaches?

    init(_ peer: CachePeer) {
        self.peer = peer
        application = ApplicationCaches(peer)
        derived = DerivedCaches(peer)
        decoding = Scenario.selected == .decoding ? DecodingCaches(peer) : nil
        gated = Scenario.selected == .loading ? GatedCaches(peer) : nil
        logins = Scenario.selected == .logins ? Logins(peer) : nil
        renewing = Scenario.selected == .renewal ? RenewingCaches(peer) : nil
        privateTypes = Scenario.selected == .privateTypes ? PrivateTypes(peer) : nil
        releases = Scenario.selected == .releases ? ReleaseCaches(peer) : nil
        strict = peer.cache("strict", key: String.self, value: String.self, options: .strict)
        var fastOptions = CacheOptions.reloadable(ttl: .hours(1))
        fastOptions.copies = 3
        fastOptions.nearFor = .zero
        fast = peer.cache("fast", key: String.self, value: String.self, options: fastOptions)
        near = peer.cache("near", key: String.self, value: String.self, options: .reloadable(ttl: .hours(1))) { key in
            key.hasSuffix("loaded") ? "0" : nil
        }
        short = peer.cache("short", key: String.self, value: String.self, options: .reloadable(ttl: .seconds(3)))
    }

    func start(_ line: String) {
        let words = line.split(separator: " ").map(String.init)
        guard let id = words.last else { return }
        Task {
            let answer = await answer(words)
            // Write the whole line in one call, so that the output of concurrent tasks does not interleave.
            try? FileHandle.standardOutput.write(contentsOf: Data("\(id) \(answer)\n".utf8))
        }
    }

    private func answer(_ words: [String]) async -> String {
        #if !RELEASED
        if words[0] == "watch", words.count > 3 {
            return await answer(Array(words.dropFirst(2)), watching: words[1])
        }
        #endif
        do {
            if let answer = try await application.answer(words) {
                return answer
            }
            if let answer = try await derived.answer(words) {
                return answer
            }
            if let answer = try await releases?.answer(words) {
                return answer
            }
            if let answer = try await decoding?.answer(words) {
                return answer
            }
            if let answer = try await gated?.answer(words) {
                return answer
            }
            if let answer = try await logins?.answer(words) {
                return answer
            }
            if let answer = try await renewing?.answer(words) {
                return answer
            }
            if let answer = try await privateTypes?.answer(words) {
                return answer
            }
            if let answer = try await CoordinationCommands(peer: peer).answer(words) {
                return answer
            }
            switch (words[0], words.count) {
            case ("set", 4) where Int(words[2]).map { $0 % 2 == 1 } == true:
                try await cache(words[1]).set(words[1], words[2], tags: ["odd"])
            case ("set", 4):
                try await cache(words[1]).set(words[1], words[2])
            case ("tag", 5):
                try await cache(words[1]).set(words[1], words[2], tags: (0..<(Int(words[3]) ?? 0)).map { "t\($0)" })
            case ("untag", 4):
                try await cache(words[1]).removeAll(tagged: words[2])
            case ("remove", 3):
                try await cache(words[1]).remove(words[1])
            case ("get", 3):
                return try await cache(words[1]).get(words[1]).map { "ok \($0)" } ?? "miss"
            case ("address", 2):
                return "ok \(peer.address ?? "")"
            case ("state", 2):
                let snapshot = peer.snapshot()
                return "ok \(snapshot.memberCount) \(snapshot.slotsSilent) \(peer.readiness.reasons.joined(separator: "; "))"
            case ("voters", 2):
                let snapshot = peer.snapshot()
                let placed = snapshot.members.filter { $0.ownedSlots > 0 }.map(\.id).sorted()
                return "ok \(snapshot.slotsSilent) \(placed.joined(separator: " "))"
            default:
                return "failed unknownCommand"
            }
            return "ok"
        } catch let error as PeerCacheError {
            return error.code == .indeterminate ? "indeterminate" : "failed \(error.code)"
        } catch {
            return "failed \(type(of: error))"
        }
    }

    #if !RELEASED
    private func answer(_ words: [String], watching cacheName: String) async -> String {
        let key = words[0] == "get" ? words[1] : nil
        guard let before = ReadCounts(ofCache: cacheName, key: key, on: peer) else { return "failed unknownCache" }
        let answer = await answer(words)
        let after = ReadCounts(ofCache: cacheName, key: key, on: peer)
        guard answer.hasPrefix("ok "), let source = after?.source(since: before) else { return answer }
        return "\(answer) \(source.rawValue)"
    }
    #endif

    private func cache(_ key: String) -> Cache<String, String> {
        key.hasPrefix("fast") ? fast : key.hasPrefix("near") ? near : key.hasPrefix("short") ? short : strict
    }
}
