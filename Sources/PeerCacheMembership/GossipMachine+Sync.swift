internal import PeerCacheCore

/// A full sync makes the member tables of two peers equal. The peers compare digests and exchange summaries of the parts that differ. Each
/// peer then fetches its missing records in batches.
extension GossipMachine {
    /// The progress of fetching missing records from one peer. One batch is in flight at a time.
    struct SyncSession: Sendable {
        var peer: PeerID
        /// The connection on which the latest batch was requested.
        var connection: ConnectionID
        /// The member IDs in the batch that is in flight. The IDs that have yet to be requested are in `remaining`.
        var requested: [PeerID] = []
        var remaining: [PeerID]
        var lastProgressAt: Instant
    }

    private static let sessionsMax = 2
    private static let syncTimeout = Duration.seconds(5)
    private static let batchMembersMax = 256
    private static let batchBytesMax = 32_768
    private static let summaryEntriesMax = 1_024
    private static let rangeCount = 64
    static let everyRange = [Bool](repeating: true, count: rangeCount)
    private static let requestedSyncInterval = Duration.milliseconds(200)

    var tableDigest: TableDigest { TableDigest(low: digest, high: secondDigest, cutoff: departedCutoff) }

    // MARK: Starting

    mutating func syncWithRandomMember() {
        syncAt = now + random.jittered(configuration.syncEvery)
        if let peer = randomMembers(1).first {
            sendDigest(to: peer)
        }
    }

    /// Starts a rate-limited full sync for `Command.sync`, which the cache issues after a `notOwner` response.
    mutating func requestSync(with peer: PeerID) {
        guard let link = links[peer] else { return }
        if let last = link.syncedAt, now - last < Self.requestedSyncInterval {
            return
        }
        sendDigest(to: peer)
    }

    mutating func sendDigest(to peer: PeerID) {
        guard links.change(peer, { $0.syncedAt = now }) != nil else { return }
        sendOrQueue(.digest(tableDigest), to: peer)
    }

    // MARK: Comparing

    func isListed(_ member: Member, _ cutoff: UInt64) -> Bool {
        member.status.isPresent || member.since >= cutoff
    }

    mutating func compare(_ remote: TableDigest, with peer: PeerID, on connection: ConnectionID) {
        if remote.cutoff < departedCutoff {
            // The remote peer has an earlier purge cutoff, so it may still list members that this peer has purged. Reply with the local
            // digest. The remote peer then compares using the later cutoff, so the exchange of digests cannot go on forever.
            if remote.low == digest, remote.high == secondDigest {
                return
            }
            return send(.digest(tableDigest), to: peer, on: connection)
        }
        var low = digest
        var high = secondDigest
        if remote.cutoff > departedCutoff {
            for member in members.values where !isListed(member, remote.cutoff) {
                low = low &- member.digestPart
                high = high &- member.secondDigestPart
            }
        }
        guard low != remote.low || high != remote.high else { return }
        if members.count <= Self.batchMembersMax {
            return sendSummaries(Self.everyRange, remote.cutoff, to: peer, on: connection)
        }
        send(.ranges(cutoff: remote.cutoff, sums: rangeSums(remote.cutoff)), to: peer, on: connection)
    }

    /// Returns a checksum for each ID range. The ranges are defined by the top bits of the IDs, which are random. O(members).
    private func rangeSums(_ cutoff: UInt64) -> [UInt64] {
        var sums = [UInt64](repeating: 0, count: Self.rangeCount)
        for member in members.values where isListed(member, cutoff) {
            sums[range(of: member.record.id)] &+= member.digestPart
        }
        return sums
    }

    private func range(of id: PeerID) -> Int {
        Int(truncatingIfNeeded: id.high >> 58)
    }

    mutating func compare(_ remote: [UInt64], _ cutoff: UInt64, with peer: PeerID, on connection: ConnectionID) {
        guard remote.count == Self.rangeCount else { return }
        let local = rangeSums(max(cutoff, departedCutoff))
        let differing = local.indices.map { local[$0] != remote[$0] }
        if differing.contains(true) {
            sendSummaries(differing, max(cutoff, departedCutoff), to: peer, on: connection)
        }
    }

    /// Sends summaries of the ranges that differ. Adjacent ranges share a message, up to `summaryEntriesMax` entries.
    mutating func sendSummaries(_ differing: [Bool], _ cutoff: UInt64, to peer: PeerID, on connection: ConnectionID) {
        var from: PeerID?
        var entries: [TableSummary.Entry] = []
        var summaries: [TableSummary] = []
        func finish(through: PeerID) {
            if let start = from {
                summaries.append(TableSummary(from: start, through: through, entries: entries, isComplete: true, cutoff: cutoff))
            }
            from = nil
            entries = []
        }
        var position = 0
        for range in 0..<Self.rangeCount {
            let start = PeerID(high: UInt64(range) << 58, low: 0)
            let end = PeerID(high: UInt64(range) << 58 | (1 << 58 - 1), low: .max)
            var rangeEntries: [TableSummary.Entry] = []
            while position < members.count, members.keys[position] <= end {
                if isListed(members.values[position], cutoff) {
                    rangeEntries.append(Self.entry(members.values[position]))
                }
                position += 1
            }
            guard differing[range] else {
                finish(through: PeerID(high: start.high &- 1, low: .max))
                continue
            }
            let isFull = from != nil && entries.count + rangeEntries.count > Self.summaryEntriesMax
            if isFull {
                finish(through: PeerID(high: start.high &- 1, low: .max))
            }
            if from == nil {
                from = start
            }
            entries += rangeEntries
        }
        finish(through: PeerID(high: .max, low: .max))
        for summary in summaries {
            send(.summary(summary), to: peer, on: connection)
        }
    }

    private static func entry(_ member: Member) -> TableSummary.Entry {
        TableSummary.Entry(id: member.record.id, incarnation: member.record.incarnation, status: member.status)
    }

    private static func isNewer(_ one: TableSummary.Entry, than other: TableSummary.Entry) -> Bool {
        if one.status == .left || other.status == .left {
            return one.status == .left && other.status != .left
        }
        if one.incarnation != other.incarnation {
            return one.incarnation > other.incarnation
        }
        // Treat `suspect` as `alive`. Gossip already spreads suspicions, and comparing them here would make tables differ constantly.
        let rank = { (status: MemberStatus) in status.isPlaced ? 0 : status == .leaving ? 1 : 2 }
        return rank(one.status) > rank(other.status)
    }

    mutating func compare(_ remote: TableSummary, with peer: PeerID, on connection: ConnectionID) {
        guard remote.entries.count <= configuration.membersMax, remote.from <= remote.through else {
            return trace(.messageTooLarge(from: peer, members: remote.entries.count))
        }
        let cutoff = max(remote.cutoff, departedCutoff)
        var toFetch: [PeerID] = []
        for entry in remote.entries {
            if entry.id == me.id {
                // Fetch this peer's own entry only if it has to be refuted.
                if entry.status == .dead || entry.incarnation > me.incarnation {
                    toFetch.append(me.id)
                }
            } else if members[entry.id].map({ Self.isNewer(entry, than: Self.entry($0)) }) ?? true {
                toFetch.append(entry.id)
            }
        }
        fetch(toFetch, from: peer, on: connection)
        guard remote.isComplete else { return }
        if configuration.isObserver {
            return dropUnlisted(remote, cutoff)
        }
        // Both lists are sorted by ID, so one pass is enough.
        var index = members.position(of: remote.from)
        var next = 0
        var offered: [TableSummary.Entry] = []
        while index < members.count, members.keys[index] <= remote.through, offered.count < Self.summaryEntriesMax {
            let member = members.values[index]
            let local = Self.entry(member)
            index += 1
            while next < remote.entries.count, remote.entries[next].id < local.id {
                next += 1
            }
            let remoteEntry = next < remote.entries.count && remote.entries[next].id == local.id ? remote.entries[next] : nil
            if isListed(member, cutoff), remoteEntry.map({ Self.isNewer(local, than: $0) }) ?? true {
                offered.append(local)
            }
        }
        if offered.isEmpty {
            return
        }
        let offer = TableSummary(from: remote.from, through: remote.through, entries: offered, isComplete: false, cutoff: cutoff)
        send(.summary(offer), to: peer, on: connection)
    }

    // MARK: Batches

    private mutating func fetch(_ ids: [PeerID], from peer: PeerID, on connection: ConnectionID) {
        guard !ids.isEmpty else { return }
        dropOldSyncs()
        if let index = syncs.firstIndex(where: { $0.peer == peer }) {
            let known = syncs[index].remaining.count + syncs[index].requested.count
            syncs[index].remaining += ids.prefix(max(0, configuration.membersMax - known))
            if syncs[index].requested.isEmpty {
                requestNextBatch(index, on: connection)
            }
        } else if syncs.count < Self.sessionsMax {
            syncs.append(SyncSession(peer: peer, connection: connection, remaining: ids, lastProgressAt: now))
            requestNextBatch(syncs.count - 1, on: connection)
        }
    }

    private mutating func requestNextBatch(_ index: Int, on connection: ConnectionID) {
        let batch = Array(syncs[index].remaining.prefix(Self.batchMembersMax))
        guard !batch.isEmpty else {
            syncs.remove(at: index)
            return
        }
        syncs[index].remaining.removeFirst(batch.count)
        syncs[index].requested = batch
        syncs[index].connection = connection
        syncs[index].lastProgressAt = now
        send(.fetch(batch), to: syncs[index].peer, on: connection)
    }

    /// Responds with as many of the requested entries as fit into a batch. The first entry always fits.
    mutating func answerFetch(of ids: [PeerID], from peer: PeerID, on connection: ConnectionID) {
        var batch: [Member] = []
        var bytes = 0
        for id in ids.prefix(Self.batchMembersMax) {
            guard let member = members[id] else { continue }
            bytes += member.record.encodedBytesBound + 32
            if bytes > Self.batchBytesMax, !batch.isEmpty {
                break
            }
            batch.append(member)
        }
        send(.sync(batch), to: peer, on: connection)
    }

    mutating func mergeSyncBatch(_ remote: [Member], from peer: PeerID, on connection: ConnectionID) {
        guard remote.count <= configuration.membersMax else {
            return trace(.messageTooLarge(from: peer, members: remote.count))
        }
        for member in remote {
            merge(member, .table(peer))
        }
        guard let index = syncs.firstIndex(where: { $0.peer == peer }) else { return }
        let received = Set(remote.map(\.record.id))  // Never iterated, so its order cannot affect determinism.
        let missing = syncs[index].requested.filter { !received.contains($0) }
        // Missing entries may not have fit into the response, so request them again. Give up only if the response had none of the batch.
        if missing.count < syncs[index].requested.count {
            syncs[index].remaining.insert(contentsOf: missing, at: 0)
        }
        syncs[index].requested = []
        requestNextBatch(index, on: connection)
    }

    /// Abandons the syncs on a closed connection, because their responses will never arrive.
    mutating func dropSyncs(on connection: ConnectionID) {
        syncs.removeAll { $0.connection == connection }
    }

    mutating func dropOldSyncs() {
        syncs.removeAll { now - $0.lastProgressAt > Self.syncTimeout }
    }
}
