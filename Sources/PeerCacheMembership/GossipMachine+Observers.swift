internal import PeerCacheCore

/// Observers ask peers for what changed in the table. Nobody remembers anything about an observer, and nothing that it says is believed.
extension GossipMachine {
    // MARK: What a peer does

    /// Whether an observer may say this: it compares tables and fetches records.
    package static func isObserversQuestion(_ message: GossipMessage) -> Bool {
        switch message {
        case .digest, .fetch: true
        default: false
        }
    }

    mutating func answer(_ message: GossipMessage, of observer: PeerID, on connection: ConnectionID) {
        switch message {
        case .digest(let theirs): compare(theirs, withObserver: observer, on: connection)
        case .fetch(let ids): answerFetch(of: ids, from: observer, on: connection)
        default: break
        }
    }

    /// Unequal: everything is listed, as an observer has nothing to tell and asks for what it lacks.
    private mutating func compare(_ theirs: TableDigest, withObserver observer: PeerID, on connection: ConnectionID) {
        if theirs.cutoff != departedCutoff {
            return send(.digest(TableDigest(low: digest, high: secondSum, cutoff: departedCutoff)), to: observer, on: connection)
        }
        if theirs.low == digest, theirs.high == secondSum { return }
        sendSummaries(Self.everyRange, departedCutoff, to: observer, on: connection)
    }

    // MARK: What an observer does

    /// Once per period: sees that it is connected, and asks one of those whom it is connected to.
    mutating func observe() {
        let open = links.keys.filter { links[$0]?.open.isEmpty == false && members[$0]?.status.isPresent == true }
        if open.count < configuration.observedPeers {
            for peer in randomMembers(configuration.observedPeers - open.count, except: open) { dialSoon(peer) }
        }
        // All that it knew may have been replaced since.
        if open.isEmpty { resolveAt = resolveAt.map { min($0, now + Self.resolveEverySearching) } }
        if !open.isEmpty { sendDigest(to: open[random.below(open.count)]) }
    }

    private static let unlistedFor = Duration.seconds(5)

    /// A peer has listed all that it knows. Whom no peer lists for some seconds is gone: where a whole cluster was replaced while this observer was cut
    /// off, nobody is left who could say so.
    mutating func dropUnlisted(_ theirs: TableSummary, _ cutoff: UInt64) {
        let listed = Set(theirs.entries.map(\.id))  // asked for membership, never iterated
        for member in members.values where isListed(member, cutoff) {
            let id = member.record.id
            guard theirs.from <= id, id <= theirs.through else { continue }
            if listed.contains(id) {
                unlisted[id] = nil
            } else if let since = unlisted[id] {
                guard now - since >= Self.unlistedFor else { continue }
                unlisted[id] = nil
                drop(member)
            } else {
                unlisted[id] = now
            }
        }
    }

    /// The peer forgets the departed at another time: its cut-off becomes ours, forwards or back, and we ask again.
    mutating func takeCutoff(_ theirs: TableDigest, of peer: PeerID) {
        guard theirs.cutoff != departedCutoff else { return }
        departedCutoff = theirs.cutoff
        for member in departed() where member.since < theirs.cutoff { drop(member) }
        links.change(peer) { $0.syncedAt = nil }
        sendDigest(to: peer)
    }
}
