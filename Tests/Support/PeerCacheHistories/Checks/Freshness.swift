/// Checks that reads return current versions, apart from the exceptions that the manual lists (guarantees.md, "When a read can be stale").
///
/// Each key's changes have increasing versions. A change *binds* a read if it was confirmed before the read began and no exception applies.
/// The read must then return that version or a later one. Only a fault can be an exception, so the near cache never is in a healthy cluster.
package struct Freshness: Sendable {
    package struct Change: Sendable {
        package let version: Int
        /// Whether a read returns nil after this change.
        package let isRemoval: Bool
        package let call: Call
        /// Whether a load of the key began so shortly before the change that two wall clocks may disagree on their order.
        package var followsLoadClosely = false

        package init(version: Int, isRemoval: Bool = false, call: Call) {
            self.version = version
            self.isRemoval = isRemoval
            self.call = call
        }
    }

    /// Which reads can be stale while the cluster recovers from a fault.
    package enum FaultTolerance: Sendable {
        /// No read is ever stale.
        case strict
        /// Only reads and changes on the fault's victims are affected.
        case victimsOnly
        /// Any read can miss a change that was made during the fault, until the victims' keys have new owners.
        case primaryBackup
        /// Any read can miss a change that was made during the fault.
        case regional
    }

    /// Which values can be lost, so that a read returns nil.
    package enum Durability: Sendable {
        case none
        /// A loader restores a lost value, so no read returns nil.
        case reloadable
        /// A value can be lost if a fault begins before it has been replicated.
        case onceReplicated
        /// An acknowledged value survives the failure of one instance, and any partition that leaves it a replica.
        case onceAcknowledged
    }

    /// How the checker knows which of two changes is the later one.
    package enum ChangeOrder: Sendable {
        /// The versions decide, because a database assigns them or because each key has one writer at a time.
        case versions
        /// Changes can overlap, and then take effect in either order.
        case calls
    }

    /// How long a change may take to reach all replicas, and to leave its caller's journal, if nothing fails.
    private static let replicationTime = Duration.seconds(1)
    /// An instance that is cut off has lost its lease by this time.
    private static let lapseTime = Duration.seconds(5)
    /// The faults whose victims can run as a cluster of their own.
    private static let separatingFaults: [Episode.Kind] = [.loneStart, .failingDiscovery]

    package var faultTolerance: FaultTolerance
    package var durability = Durability.reloadable
    /// Whether a read returns nil, instead of throwing, if no replica responds. A reloadable cache without a loader does that.
    package var missesIfUnreachable = false
    /// The number of peers that store each value.
    package var copies = 3
    package var changeOrder = ChangeOrder.versions
    /// How long a change may take to reach the instances of another region.
    package var lag = Duration.zero
    /// How long a read may miss a change if a fault has hit the reader, the writer or the key's owner.
    package var nearFor = Duration.zero
    /// Whether a change binds the near caches of sick instances too, as in sessions and `.cacheOnly()` caches.
    package var usesReadLeases = false
    /// Whether every peer must acknowledge an invalidation, as for tags and derived values. One that is not queued is then confirmed.
    package var changesReachEveryPeer = false
    /// How long stale reads may continue once the cluster has settled. Journals are replayed in this time.
    package var recoveryTime = History.journalReplayTime
    /// Whether the instance that made a change never reads an older version, as `invalidate` promises.
    package var writerSeesChange = false
    /// Whether the instances' wall clocks decide between a load and a change.
    package var isOrderedByWallClocks = false

    package init(_ faultTolerance: FaultTolerance) {
        self.faultTolerance = faultTolerance
    }

    /// - Parameters:
    ///   - version: The version that the read returned, or nil for a miss.
    ///   - changes: All changes of the key, oldest first.
    /// - Returns: A description of the broken guarantee, or nil.
    package func violation(by read: Call, returning version: Int?, after changes: [Change], in history: History) -> String? {
        if version == nil, durability == .reloadable {
            return "A read returned nil although its loader has a value: \(read)"
        }
        if let version, version != 0, !changes.contains(where: { $0.version == version && $0.call.start <= read.end }) {
            return "A read returned version \(version), which its cluster had not written: \(read)"
        }
        guard let seen = version ?? versionOfMiss(by: read, after: changes, in: history) else { return nil }
        let binding = successors(of: seen, among: changes, in: history).last { change in
            binds(change.call, read, in: history) && !mayLoseToLoad(change)
        }
        guard let binding else { return nil }
        let result = version.map { "version \($0)" } ?? "nil"
        return "A read returned \(result): \(read). Version \(binding.version) was confirmed earlier: \(binding.call)"
    }

    /// Returns the changes that are certain to have replaced a version.
    private func successors(of version: Int, among changes: [Change], in history: History) -> [Change] {
        let later = changes.drop { $0.version <= version }
        guard changeOrder == .calls, let replaced = changes.first(where: { $0.version == version }) else { return Array(later) }
        let latestEffect = history.latestEffect(of: replaced.call)
        return later.filter { $0.call.start > latestEffect }
    }

    /// Returns the latest version that explains a miss, or nil if any miss is allowed.
    private func versionOfMiss(by read: Call, after changes: [Change], in history: History) -> Int? {
        guard durability != .none else { return nil }
        // A strict read reports a miss if it cannot confirm its value with a quorum.
        if faultTolerance == .strict || missesIfUnreachable, !history.isUndisturbed(read) {
            return nil
        }
        let explanation = changes.last { change in
            change.call.start <= read.end && (change.isRemoval || mayBeLost(change.call, before: read, in: history))
        }
        return explanation?.version ?? 0
    }

    private func mayBeLost(_ write: Call, before read: Call, in history: History) -> Bool {
        if history.mayLoseData(from: write.start, to: read.end, copies: copies) {
            return true
        }
        if mayBeStranded(write, in: history) {
            return true
        }
        return durability == .onceReplicated && history.faults.contains { exposes($0, write) }
    }

    private func mayBeStranded(_ write: Call, in history: History) -> Bool {
        durability != .onceAcknowledged && history.mayBeStranded(write)
    }

    private func mayLoseToLoad(_ change: Change) -> Bool {
        change.followsLoadClosely && isOrderedByWallClocks
    }

    private func binds(_ change: Call, _ read: Call, in history: History) -> Bool {
        guard change.outcome == .succeeded, change.end < read.start else { return false }
        if writerSeesChange, change.instance == read.instance {
            return true
        }
        guard change.end + lag < read.start else { return false }
        return !history.faults.contains { fault in
            exposes(fault, change) && allowsStaleRead(fault, of: change, by: read, in: history)
        }
    }

    /// Whether a fault may have kept a change from reaching all replicas.
    private func exposes(_ fault: Episode, _ change: Call) -> Bool {
        fault.start <= change.end + Self.replicationTime && change.start <= fault.settledAt
    }

    /// A minority loads its reloadable values locally once its lease has lapsed.
    private func mustReload(during fault: Episode, _ change: Call, _ read: Call) -> Bool {
        guard fault.kind == .longPartition, durability == .reloadable, faultTolerance != .victimsOnly else { return false }
        guard fault.victims.contains(read.instance), !fault.victims.contains(change.instance), change.queuedUntil == nil else {
            return false
        }
        return max(fault.start + Self.lapseTime, change.end + nearFor + lag) < read.start && read.end < fault.repairedAt
    }

    private func isConfirmedEverywhere(_ change: Call) -> Bool {
        change.operation.kind == .confirmedInvalidation || (changesReachEveryPeer && change.queuedUntil == nil)
    }

    private func bindsEveryNearCache(_ change: Call) -> Bool {
        change.operation.kind == .confirmedInvalidation || (usesReadLeases && change.queuedUntil == nil)
    }

    /// Whether the old value can legally be an owner's value again, from where it may enter a near cache.
    private func mayUndo(_ change: Call, in fault: Episode, before read: Call, in history: History) -> Bool {
        if history.mayLoseData(from: change.start, to: read.end, copies: copies) || mayBeStranded(change, in: history) {
            return true
        }
        let involvesVictim = fault.victims.contains(change.instance) || fault.victims.contains(read.instance)
        return Self.separatingFaults.contains(fault.kind) && involvesVictim
    }

    /// Whether the writer, the reader and the key's owners were all healthy, so that the fault gives the read no reason to be stale.
    private func spares(_ fault: Episode, _ change: Call, _ read: Call) -> Bool {
        guard fault.kind.affectsOnlyVictims, change.queuedUntil == nil else { return false }
        guard let ownersAtChange = change.owners, let ownersAtRead = read.owners else { return false }
        let involved = ownersAtChange.union(ownersAtRead).union([change.instance, read.instance])
        return involved.isDisjoint(with: fault.victims)
    }

    /// A confirmed invalidation of a key does not reach an instance that has given up on the sick owner and loads locally. One of a tag does.
    private func sharesLocalLoad(_ read: Call, startedBefore change: Call, in fault: Episode) -> Bool {
        guard change.operation.kind == .confirmedInvalidation, !changesReachEveryPeer else { return false }
        guard let loadStart = read.sharedLoadStart, let owners = read.owners, !owners.isDisjoint(with: fault.victims) else { return false }
        return loadStart <= change.start && read.start <= loadStart + nearFor
    }

    private func allowsStaleRead(_ fault: Episode, of change: Call, by read: Call, in history: History) -> Bool {
        if read.source != .unknown, bindsEveryNearCache(change), !mayUndo(change, in: fault, before: read, in: history) {
            return false
        }
        guard !spares(fault, change, read), !mustReload(during: fault, change, read) else { return false }
        if sharesLocalLoad(read, startedBefore: change, in: fault) {
            return true
        }
        let isWriterVictim = fault.victims.contains(change.instance)
        let isReaderVictim = fault.victims.contains(read.instance)
        if isConfirmedEverywhere(change), fault.kind != .storm {
            // The confirmation omits only the instances that are outside the writer's cluster.
            let isWriterSeparate = isWriterVictim && Self.separatingFaults.contains(fault.kind)
            guard isReaderVictim || isWriterSeparate else { return false }
        }
        // An owner whose pool is blocked still waits for its healthy readers.
        if read.start <= change.end + nearFor, isReaderVictim || fault.kind != .blockedPool {
            return true
        }
        guard faultTolerance != .strict else { return false }
        // The writer repeats a lost change. If it dies too, nothing does.
        let canBeLost = durability != .onceAcknowledged || history.mayLoseData(from: change.start, to: read.end)
        if canBeLost, isWriterVictim, history.lifetimes[change.instance].endedAt <= fault.settledAt {
            return true
        }
        guard read.start <= fault.settledAt + recoveryTime + lag else { return false }
        switch faultTolerance {
        case .strict:
            return false
        case .victimsOnly:
            return isWriterVictim || isReaderVictim
        case .regional:
            return true
        case .primaryBackup where fault.kind == .blockedPool:
            // The victim still serves hits and writes, so no read goes to a replica.
            return read.start <= change.confirmedAt + (isReaderVictim ? nearFor : .zero)
        case .primaryBackup:
            let reachedNewOwner = !isWriterVictim && change.start > fault.failedOverAt && change.end < fault.repairedAt
            // A process that resumes from a pause asks the new owner. An instance that is cut off can still read its own replica.
            let readsAtNewOwner = !isReaderVictim || fault.kind == .pause || copies == 1
            return !(reachedNewOwner && readsAtNewOwner)
        }
    }
}
