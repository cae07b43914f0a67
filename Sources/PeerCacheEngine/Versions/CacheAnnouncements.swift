/// Remembers what each open connection has announced about each cache.
///
/// ``CacheRetirement`` learns from it whether a cache is still in use, and the ``Replicator`` whether a peer stores other types.
package final class CacheAnnouncements: Sendable {
    private struct Announcement {
        let fingerprint: UInt32
        /// Whether the sender has registered the cache, rather than only hosting it.
        let isUser: Bool
    }

    private struct Sender {
        let peer: PeerID
        var announcements: [String: Announcement] = [:]
    }

    private struct State {
        /// The order of the senders does not matter.
        var senders: [ObjectIdentifier: Sender] = [:]
        /// The caches that have not been announced since a retirement found them unused.
        var retiring: Set<String> = []

        func hasUser(of name: String) -> Bool {
            senders.values.contains { $0.announcements[name]?.isUser == true }
        }
    }

    /// A store has no room for more caches than this.
    private static let cachesMax = 4096

    private let state = Lock(State())
    /// Held while an announced cache is hosted and passed on, so that its requests on other connections wait for both.
    package let hostingLock = Lock(())

    /// Call this before hosting the cache. A concurrent retirement then either fails, or has ended and the cache is hosted again.
    package func record(_ cache: WireCache, named name: String, from connection: PeerConnection) {
        let id = ObjectIdentifier(connection)
        state.withLock { state in
            state.retiring.remove(name)
            let previous = state.senders[id]?.announcements[name]
            let count = state.senders[id]?.announcements.count ?? 0
            guard previous != nil || count < Self.cachesMax else { return }
            // A user also relays what its observers announce.
            guard !cache.isRelayed || previous?.isUser != true else { return }
            let announcement = Announcement(fingerprint: cache.type, isUser: !cache.isRelayed)
            state.senders[id, default: Sender(peer: connection.peer)].announcements[name] = announcement
        }
    }

    package func closed(_ connection: PeerConnection) {
        state.withLock { $0.senders[ObjectIdentifier(connection)] = nil }
    }

    /// Whether a connected member or observer has registered the cache.
    package func hasUser(of name: String) -> Bool {
        state.withLock { $0.hasUser(of: name) }
    }

    /// Whether a peer has announced the cache with types that it does not accept.
    func hasOtherTypes(_ peer: PeerID, than cache: CacheDescriptor) -> Bool {
        let fingerprints = state.withLock { state in
            state.senders.values.filter { $0.peer == peer }.compactMap { $0.announcements[cache.name]?.fingerprint }
        }
        return fingerprints.contains { !cache.acceptsFingerprint(types: $0) }
    }

    /// Returns whether the cache has no user. If so, it can be retired until it is announced again.
    func beginRetirement(of name: String) -> Bool {
        state.withLock { state in
            guard !state.hasUser(of: name) else { return false }
            state.retiring.insert(name)
            return true
        }
    }

    /// Calls `forget` unless the cache has been announced since its retirement began. No announcement is recorded meanwhile.
    func endRetirement(of name: String, forget: () -> Void) {
        state.withLock { state in
            guard state.retiring.remove(name) != nil else { return }
            for id in state.senders.keys {
                state.senders[id]?.announcements[name] = nil
            }
            forget()
        }
    }
}
