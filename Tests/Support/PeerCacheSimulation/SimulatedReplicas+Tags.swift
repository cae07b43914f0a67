import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates removal by tag. The simulator first changes the data source for every key that has the tag. It then sends the removal to all
/// members in two rounds, and ``RemovalRounds`` decides when the removal is complete. A read that starts after completion must not return
/// an old version.
extension SimulatedReplicas {
    /// A tag removal in progress.
    struct TagRemovalCall {
        /// The tags to remove, one after another. The first is being removed now.
        let tags: [Int]
        var tag: Int { tags[0] }
        let caller: Int
        /// The new row version of each changed key.
        let versions: [(key: Int, version: Int)]
        /// The progress of the removal, or nil while the caller is still reading the members' clocks.
        var rounds: RemovalRounds?
        /// Whether the clock of at least one member could not be read.
        var lacksClock = false
        var tries = 0
    }

    private static func tag(_ number: Int) -> HashedTag {
        HashedTag(rawValue: 1 << 32 | UInt64(number))
    }

    func tags(of key: Int) -> ValueTags {
        if let input = input(of: key) {
            return ValueTags([Self.tag(input)])
        }
        return scenario.tags == 0 || key >= scenario.keys ? .empty : ValueTags([Self.tag(key % scenario.tags), Self.tag(1_000 + key)])
    }

    /// Starts removing a random tag. Returns false if a key with that tag is being written or no caller is available.
    mutating func beginTagRemoval() -> Bool {
        let tag = Int.random(in: 0..<scenario.tags, using: &random)
        let keys = (0..<scenario.keys).filter { $0 % scenario.tags == tag }
        let callers = (table?.placed ?? []).filter { peers[$0].isAlive && peers[$0].version >= 0 && !isIsolated($0) }
        guard !keys.contains(where: { isBeingWritten[$0] }), let caller = callers.randomElement(using: &random) else { return false }
        for key in keys {
            isBeingWritten[key] = true
            rows[key].version += 1
        }
        beginTagRemoval(of: [tag], by: caller, versions: keys.map { ($0, rows[$0].version) })
        return true
    }

    mutating func beginTagRemoval(of tags: [Int], by caller: Int, versions: [(key: Int, version: Int)]) {
        if tags.isEmpty {
            return
        }
        lastOperation += 1
        removals[lastOperation] = TagRemovalCall(tags: tags, caller: caller, versions: versions)
        requestClocks(lastOperation)
    }

    private func members(of caller: Int) -> [Int] {
        peers[caller].placement.members.compactMap { member in peers.firstIndex { $0.id == member.id } }.filter { $0 != caller }
    }

    /// Reads the clocks of all members by sending each an empty request. Every response carries its sender's clock.
    private mutating func requestClocks(_ id: OperationID) {
        guard let call = removals[id] else { return }
        for member in members(of: call.caller) {
            send(call.caller, member, .requestClock(id))
        }
        queue.push(.beginRemovalRound(id), at: now + 8_000_000)
    }

    mutating func beginRemovalRound(_ id: OperationID) {
        guard var call = removals[id] else { return }
        guard peers[call.caller].isAlive else {
            return end(id, isDone: false)
        }
        var rounds = call.rounds ?? RemovalRounds(stamp: makeStamp(call.caller, above: .zero), hasAllClocks: !call.lacksClock)
        let members = members(of: call.caller)
        let digest = peers[call.caller].placement.digest
        if rounds.begin(members: members.map { peers[$0].id }, placement: digest) {
            removeTagLocally(call.caller, call.tag, rounds.stamp)
        }
        for member in members where rounds.isWaiting(for: peers[member].id) {
            send(call.caller, member, .removeTag(id, tag: call.tag, rounds.stamp, digest: digest))
        }
        call.rounds = rounds
        call.tries = call.tries + 1
        removals[id] = call
        if call.tries > 400 {
            problem = "a tag was not removed in time"
        }
        queue.push(.endRemovalRound(id), at: now + 10_000_000)
    }

    mutating func endRemovalRound(_ id: OperationID) {
        guard let call = removals[id], var rounds = call.rounds else { return }
        let step = rounds.end(placement: peers[call.caller].placement.digest) { makeStamp(call.caller, above: .zero) }
        removals[id]?.rounds = rounds
        if step == .done {
            end(id, isDone: true)
        } else {
            beginRemovalRound(id)
        }
    }

    mutating func tagRemoved(_ id: OperationID, by member: Int, isConfirmed: Bool) {
        let member = peers[member].id
        if isConfirmed {
            removals[id]?.rounds?.acknowledge(by: member)
        }
    }

    private mutating func removeTagLocally(_ index: Int, _ tag: Int, _ stamp: Stamp) {
        trace?("\(now / 1_000_000) peer \(index) removes tag \(tag) at \(stamp.clock)")
        for cache in scenario.copies.indices {
            removeTags([TagRemovalRecord(tag: Self.tag(tag), clock: stamp.clock)], in: CacheIndex(UInt16(cache)), at: index)
        }
    }

    private mutating func end(_ id: OperationID, isDone: Bool) {
        guard let call = removals.removeValue(forKey: id) else { return }
        if isDone, call.tags.count > 1 {
            return beginTagRemoval(of: Array(call.tags.dropFirst()), by: call.caller, versions: call.versions)
        }
        for (key, version) in call.versions {
            isBeingWritten[key] = false
            if isDone {
                acknowledgedVersions[key] = max(acknowledgedVersions[key], version)
            }
        }
        if isDone {
            statistics.tagRemovals += 1
        }
    }

    /// Handles a tag removal request at a member.
    mutating func removeTag(_ index: Int, _ caller: Int, _ id: OperationID, _ tag: Int, _ stamp: Stamp, _ digest: UInt64) {
        removeTagLocally(index, tag, stamp)
        let isConfirmed = RemovalRounds.mayAcknowledge(requested: digest, placement: peers[index].placement.digest)
        send(index, caller, .tagRemoved(id, isConfirmed: isConfirmed))
    }
}
