internal import PeerCacheCore

/// An observer is a client that follows the member table without joining the cluster. It polls members for changes to the table. Members
/// keep no state about observers, and ignore what observers report about other peers.
extension GossipMachine {
    /// An observer removes a member that table summaries have not listed for this long.
    private static let unlistedTimeout = Duration.seconds(5)

    // MARK: Member side

    /// Whether an observer may send this message. Observers may only compare tables and fetch records.
    package static func isAllowedFromObserver(_ message: GossipMessage) -> Bool {
        switch message {
        case .digest, .fetch:
            true
        default:
            false
        }
    }

    mutating func answer(_ message: GossipMessage, of observer: PeerID, on connection: ConnectionID) {
        switch message {
        case .digest(let remote):
            compare(remote, withObserver: observer, on: connection)
        case .fetch(let ids):
            answerFetch(of: ids, from: observer, on: connection)
        default:
            break
        }
    }

    /// Sends an observer a summary of the whole table if the digests differ. The observer then fetches the records that it lacks.
    private mutating func compare(_ remote: TableDigest, withObserver observer: PeerID, on connection: ConnectionID) {
        if remote.cutoff != departedCutoff {
            send(.digest(tableDigest), to: observer, on: connection)
        } else if !remote.hasSameHash(as: tableDigest) {
            sendSummaries(of: IDRanges.all, cutoff: departedCutoff, to: observer, on: connection)
        }
    }

    // MARK: Observer side

    /// Keeps enough connections open and sends a digest to one connected member. Called once per period.
    mutating func pollMembers() {
        let connected = links.keys.filter { isConnected(to: $0) && isPresent($0) }
        let missingCount = configuration.observedPeers - connected.count
        for peer in randomMembers(missingCount, except: connected) {
            dialSoon(peer)
        }

        if !connected.isEmpty {
            let index = random.below(connected.count)
            sendDigest(to: connected[index])
        } else if let due = resolveAt {
            // The known members may all have been replaced, so repeat discovery soon.
            resolveAt = min(due, now + Self.resolveEverySearching)
        }
    }

    /// Removes members that the received table summaries have not listed for several seconds. This is needed if the whole cluster was
    /// replaced while the observer was disconnected. The new members never knew the old members, so they cannot report them as gone.
    mutating func dropUnlisted(_ remote: TableSummary, cutoff: ClockReading) {
        let listed = Set(remote.entries.map(\.id))  // Never iterated, so its order cannot affect determinism.
        for member in members.values where member.isListed(cutoff: cutoff) {
            let id = member.record.id
            guard remote.from <= id, id <= remote.through else { continue }
            if listed.contains(id) {
                unlisted[id] = nil
            } else if let since = unlisted[id] {
                guard now - since >= Self.unlistedTimeout else { continue }
                drop(member)
            } else {
                unlisted[id] = now
            }
        }
    }

    /// Adopts the remote peer's cutoff time for purging departed members, even if it is earlier than the local one. Then repeats the sync.
    mutating func adoptCutoff(_ remote: TableDigest, of peer: PeerID) {
        guard remote.cutoff != departedCutoff else { return }
        departedCutoff = remote.cutoff
        for member in departed() where member.since < remote.cutoff {
            drop(member)
        }
        links.change(peer) { $0.syncedAt = nil }
        sendDigest(to: peer)
    }
}
