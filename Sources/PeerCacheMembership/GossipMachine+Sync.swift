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

    /// The maximum number of peers from which records are fetched at a time.
    private static let sessionsMax = 2
    /// A session that makes no progress for this long is abandoned.
    private static let syncTimeout = Duration.seconds(5)
    private static let batchMembersMax = 256
    private static let batchBytesMax = 32_768
    /// The bytes that a batch allows for each member in addition to its record.
    private static let batchBytesPerMember = 32
    /// A table of up to this many members is summarized in full, without first comparing the checksums of ID ranges.
    private static let smallTableMax = 256
    private static let summaryEntriesMax = 1_024
    private static let requestedSyncInterval = Duration.milliseconds(200)

    var tableDigest: TableDigest { TableDigest(low: placementDigest, high: secondDigest, cutoff: departedCutoff) }

    // MARK: Starting

    mutating func syncWithRandomMember() {
        syncAt = now + random.jittered(configuration.syncEvery)
        sendDigestToRandomMember()
    }

    mutating func sendDigestToRandomMember() {
        if let peer = randomMembers(1).first {
            sendDigest(to: peer)
        }
    }

    /// Starts a rate-limited full sync for `Command.sync`, which the cache issues after a `notOwner` response.
    mutating func requestSync(with peer: PeerID) {
        guard !isRecent(links[peer]?.syncedAt, within: Self.requestedSyncInterval) else { return }
        sendDigest(to: peer)
    }

    mutating func sendDigest(to peer: PeerID) {
        guard links.contains(peer) else { return }
        links.change(peer) { $0.syncedAt = now }
        sendOrQueue(.digest(tableDigest), to: peer)
    }

    // MARK: Comparing digests

    mutating func compare(_ remote: TableDigest, with peer: PeerID, on connection: ConnectionID) {
        if remote.cutoff < departedCutoff {
            // The remote peer has an earlier purge cutoff, so it may still list members that this peer has purged. Reply with the local
            // digest. The remote peer then compares using the later cutoff, so the exchange of digests cannot go on forever.
            if !remote.hasSameHash(as: tableDigest) {
                send(.digest(tableDigest), to: peer, on: connection)
            }
            return
        }

        guard !remote.hasSameHash(as: localDigest(cutoff: remote.cutoff)) else { return }
        if members.count <= Self.smallTableMax {
            sendSummaries(of: IDRanges.all, cutoff: remote.cutoff, to: peer, on: connection)
        } else {
            let sums = rangeSums(cutoff: remote.cutoff)
            send(.ranges(cutoff: remote.cutoff, sums: sums), to: peer, on: connection)
        }
    }

    /// Returns the digest that the table would have after purging the members that departed before `cutoff`.
    private func localDigest(cutoff: ClockReading) -> TableDigest {
        var result = tableDigest
        guard cutoff > departedCutoff else { return result }
        result.cutoff = cutoff
        for member in members.values where !member.isListed(cutoff: cutoff) {
            result.low &-= member.digestPart
            result.high &-= member.secondDigestPart
        }
        return result
    }

    // MARK: Comparing ranges

    /// Returns a checksum for each ID range. O(members).
    private func rangeSums(cutoff: ClockReading) -> [UInt64] {
        var sums = [UInt64](repeating: 0, count: IDRanges.count)
        for member in members.values where member.isListed(cutoff: cutoff) {
            let range = IDRanges.index(of: member.record.id)
            sums[range] &+= member.digestPart
        }
        return sums
    }

    mutating func compare(rangeSums remoteSums: [UInt64], cutoff remoteCutoff: ClockReading, with peer: PeerID, on connection: ConnectionID)
    {
        guard remoteSums.count == IDRanges.count else { return }
        let cutoff = max(remoteCutoff, departedCutoff)
        let localSums = rangeSums(cutoff: cutoff)
        let differingRanges = IDRanges.all.filter { localSums[$0] != remoteSums[$0] }
        sendSummaries(of: differingRanges, cutoff: cutoff, to: peer, on: connection)
    }

    /// Sends summaries of these ID ranges, which must be in ascending order. Adjacent ranges share a message, up to `summaryEntriesMax`
    /// entries.
    mutating func sendSummaries(of ranges: [Int], cutoff: ClockReading, to peer: PeerID, on connection: ConnectionID) {
        var summaries: [TableSummary] = []
        for range in ranges {
            let next = summary(ofRange: range, cutoff: cutoff)
            if let last = summaries.indices.last, Self.canExtend(summaries[last], with: next) {
                summaries[last].entries += next.entries
                summaries[last].through = next.through
            } else {
                summaries.append(next)
            }
        }
        for summary in summaries {
            send(.summary(summary), to: peer, on: connection)
        }
    }

    private func summary(ofRange range: Int, cutoff: ClockReading) -> TableSummary {
        let firstID = IDRanges.firstID(in: range)
        let lastID = IDRanges.lastID(in: range)
        var entries: [TableSummary.Entry] = []
        for member in tableSlice(from: firstID, through: lastID) where member.isListed(cutoff: cutoff) {
            entries.append(TableSummary.Entry(member))
        }
        return TableSummary(from: firstID, through: lastID, entries: entries, isComplete: true, cutoff: cutoff)
    }

    private static func canExtend(_ summary: TableSummary, with next: TableSummary) -> Bool {
        let isAdjacent = IDRanges.index(of: summary.through) + 1 == IDRanges.index(of: next.from)
        return isAdjacent && summary.entries.count + next.entries.count <= summaryEntriesMax
    }

    private func tableSlice(from firstID: PeerID, through lastID: PeerID) -> ArraySlice<Member> {
        let start = members.position(of: firstID)
        return members.values[start...].prefix { $0.record.id <= lastID }
    }

    // MARK: Comparing summaries

    /// Fetches the entries that are newer in the remote summary, and offers the remote peer those that are newer in the local table.
    mutating func compare(_ remote: TableSummary, with peer: PeerID, on connection: ConnectionID) {
        guard remote.entries.count <= configuration.membersMax, remote.from <= remote.through else {
            trace(.messageTooLarge(from: peer, members: remote.entries.count))
            return
        }
        let neededIDs = remote.entries.filter(needsToFetch).map(\.id)
        fetch(neededIDs, from: peer, on: connection)

        guard remote.isComplete else { return }
        let cutoff = max(remote.cutoff, departedCutoff)
        if configuration.isObserver {
            dropUnlisted(remote, cutoff: cutoff)
            return
        }
        let offered = localEntries(newerThan: remote, cutoff: cutoff)
        guard !offered.isEmpty else { return }
        let offer = TableSummary(from: remote.from, through: remote.through, entries: offered, isComplete: false, cutoff: cutoff)
        send(.summary(offer), to: peer, on: connection)
    }

    private func needsToFetch(_ remote: TableSummary.Entry) -> Bool {
        if remote.id == me.id {
            // Fetch this peer's own entry only if it has to be refuted.
            return remote.status == .dead || remote.incarnation > me.incarnation
        }
        guard let local = members[remote.id] else { return true }
        return remote.supersedes(TableSummary.Entry(local))
    }

    /// Returns up to `summaryEntriesMax` local entries that are missing or outdated in the summary.
    private func localEntries(newerThan remote: TableSummary, cutoff: ClockReading) -> [TableSummary.Entry] {
        var newer: [TableSummary.Entry] = []
        // Both lists are sorted by ID, so one pass is enough.
        var remoteEntries = remote.entries[...]
        for member in tableSlice(from: remote.from, through: remote.through) where member.isListed(cutoff: cutoff) {
            guard newer.count < Self.summaryEntriesMax else { break }
            let local = TableSummary.Entry(member)
            remoteEntries = remoteEntries.drop { $0.id < local.id }
            if let counterpart = remoteEntries.first, counterpart.id == local.id, !local.supersedes(counterpart) {
                continue
            }
            newer.append(local)
        }
        return newer
    }

    // MARK: Batches

    private mutating func fetch(_ ids: [PeerID], from peer: PeerID, on connection: ConnectionID) {
        guard !ids.isEmpty else { return }
        dropOldSyncs()
        if let index = syncs.firstIndex(where: { $0.peer == peer }) {
            let pendingCount = syncs[index].remaining.count + syncs[index].requested.count
            let room = max(0, configuration.membersMax - pendingCount)
            syncs[index].remaining += ids.prefix(room)
            if syncs[index].requested.isEmpty {
                requestNextBatch(ofSession: index, on: connection)
            }
        } else if syncs.count < Self.sessionsMax {
            syncs.append(SyncSession(peer: peer, connection: connection, remaining: ids, lastProgressAt: now))
            requestNextBatch(ofSession: syncs.count - 1, on: connection)
        }
    }

    private mutating func requestNextBatch(ofSession index: Int, on connection: ConnectionID) {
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
            bytes += member.record.encodedBytesBound + Self.batchBytesPerMember
            if bytes > Self.batchBytesMax, !batch.isEmpty {
                break
            }
            batch.append(member)
        }
        send(.sync(batch), to: peer, on: connection)
    }

    mutating func mergeSyncBatch(_ remote: [Member], from peer: PeerID, on connection: ConnectionID) {
        guard remote.count <= configuration.membersMax else {
            trace(.messageTooLarge(from: peer, members: remote.count))
            return
        }
        for member in remote {
            merge(member, from: .table(peer))
        }

        guard let index = syncs.firstIndex(where: { $0.peer == peer }) else { return }
        let received = Set(remote.map(\.record.id))  // Never iterated, so its order cannot affect determinism.
        let missing = syncs[index].requested.filter { !received.contains($0) }
        // Missing entries may not have fit into the response, so request them again. Give up only if the response had none of the batch.
        if missing.count < syncs[index].requested.count {
            syncs[index].remaining.insert(contentsOf: missing, at: 0)
        }
        syncs[index].requested = []
        requestNextBatch(ofSession: index, on: connection)
    }

    /// Abandons the syncs on a closed connection, because their responses will never arrive.
    mutating func dropSyncs(on connection: ConnectionID) {
        syncs.removeAll { $0.connection == connection }
    }

    mutating func dropOldSyncs() {
        syncs.removeAll { now - $0.lastProgressAt > Self.syncTimeout }
    }
}
