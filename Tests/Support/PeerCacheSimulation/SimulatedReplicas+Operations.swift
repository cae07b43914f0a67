import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates the callers and owners of primary-backup caches. The decisions are made by the library's code: ``OwnerWrite`` for owners and
/// ``CallerOperation`` for callers.
extension SimulatedReplicas {
    static func key(_ bytes: UnsafeRawBufferPointer) -> Int {
        Int(String(decoding: bytes, as: UTF8.self)) ?? -1
    }

    static func row(_ bytes: UnsafeRawBufferPointer) -> Int {
        key(UnsafeRawBufferPointer(rebasing: bytes.prefix { $0 != 0 }))
    }

    func id(_ key: Int) -> KeyID {
        KeyID(hash: Array("\(key)".utf8).withUnsafeBytes { secret.hash($0) }, cache: CacheIndex(UInt16(cache(of: key))))
    }

    func cache(of key: Int) -> Int {
        let count = scenario.copies.count
        return scenario.sessions == 0 ? key % count : key >= scenario.keys ? count - 1 : key % (count - 1)
    }

    func ackedBy(of key: Int) -> Int {
        key >= scenario.keys && scenario.sessions > 0 ? 2 : scenario.ackedBy
    }

    /// Encodes a row version as text, padded with zero bytes.
    private func value(_ row: Int?, of key: Int) -> [UInt8] {
        guard let row else { return [] }
        return Array("\(row)".utf8) + repeatElement(0, count: key < scenario.keys ? scenario.valueBytes : 0)
    }

    func slot(_ key: Int) -> Slot {
        id(key).slot
    }

    mutating func handle(_ event: Event) throws {
        switch event {
        case .tick(let index):
            guard peers[index].isAlive else { return }
            if pause?.peer != index || pause?.stopsStateMachine == false, stallEnd(index) == nil {
                sendRenewals(index)
                sendRecentReads(index)
                step(index, .tick)
            }
            leaveIfDone(index)
            queue.push(.tick(index), at: now + (peers[index].machine.isBusy ? 10_000_000 : 100_000_000))
        case .learn(let index, let version):
            if let end = stallEnd(index) {
                return queue.push(event, at: end)
            }
            learn(index, version)
        case .deliver(let from, let to, let message):
            deliver(message, from: from, to: to)
        case .noResponse(let index, let id):
            if peers[index].isAlive {
                step(index, .answered(id, .none))
            }
        case .operate:
            operate()
        case .readNearCaches:
            readNearCaches()
        case .change:
            try change()
        case .start(let count):
            try start(count)
        case .mergeGroup(let group):
            mergeGroup(group)
        case .leave(let index):
            leave(index)
        case .declareDead(let index):
            declareDead(index)
        case .rejoin(let index):
            rejoin(index)
        case .returned(let index):
            if peers[index].isAlive {
                handleDeclaredDead(index)
            }
        case .loaded(let index, let operation, let key, let lease, let row, let digest, let owner):
            loaded(index, operation, key, lease, row, digest, owner: owner)
        case .beginRemovalRound(let id):
            beginRemovalRound(id)
        case .endRemovalRound(let id):
            endRemovalRound(id)
        case .begin(let id):
            begin(id)
        case .pollCaller(let id):
            pollCaller(id)
        case .crash(let victim):
            if let table {
                crash(victim, table)
            }
        case .trackReplication(let index):
            trackReplication(index)
        case .replay(let index, let entry, let tries):
            replay(index, entry, tries)
        }
    }

    /// Sends a message. Messages between two peers arrive in order or not at all, and a lost request gets no response.
    mutating func send(_ from: Int, _ to: Int, _ message: Message) {
        if scenario.slowResponses > 0, case .response(_, _, .report) = message,
            Int.random(in: 0..<1_000, using: &random) < scenario.slowResponses
        {
            // Delay this response and let later messages overtake it. That can happen in the library, which sends the response from a
            // separate task.
            return queue.push(
                .deliver(from: from, to: to, message),
                at: now + Int64.random(in: 600_000_000..<1_900_000_000, using: &random)
            )
        }
        let pair = from * 1_000 + to
        let at = max(lastDelivery[pair] ?? 0, now + Int64.random(in: 100_000..<3_000_000, using: &random)) + 1
        lastDelivery[pair] = at
        queue.push(.deliver(from: from, to: to, message), at: at)
    }

    private mutating func deliver(_ message: Message, from: Int, to: Int) {
        guard peers[from].isAlive || !isRequest(message) else { return }
        if peers[from].cutFrom.contains(to) {
            return lost(message, from: from, to: to)
        }
        if let end = stallEnd(to) {
            return queue.push(.deliver(from: from, to: to, message), at: end)
        }
        guard peers[to].isAlive, side[from] == side[to] else {
            return lost(message, from: from, to: to)
        }
        if scenario.losses > 0, started < scenario.operations, Int.random(in: 0..<1_000, using: &random) < scenario.losses {
            statistics.losses += 1
            trace?("\(now / 1_000_000) from \(from) to \(to) is lost: \(message)")
            return lost(message, from: from, to: to)
        }
        if scenario.silentLosses > 0, case .apply = message, Int.random(in: 0..<1_000, using: &random) < scenario.silentLosses {
            statistics.losses += 1
            return
        }
        // Every frame carries the sender's clock.
        _ = peers[to].clock.merge(reading(from), wallMilliseconds: wall(to), offsetMillisecondsMax: 10_000)
        switch message {
        case .request(let id, let bytes, let request):
            send(to, from, .response(id, answer(to, from, bytes, request), request))
        case .response(let id, let bytes, let request):
            handleResponse(to, id, bytes, request, from: from)
        case .renew(let sentAt):
            if OwnershipLease.grantsRenewal(to: member(from, at: to)) {
                send(to, from, .renewed(sentAt: sentAt))
            }
        case .renewed(let sentAt):
            updateLease(to) { [voter = peers[from].id] in $0.renew(by: voter, sentAt: sentAt, now: $1) }
        case .apply(let key, let stamp, let row):
            apply(to, key, stamp, row)
        case .recentReads(let notice):
            notice.hashes.withUnsafeBytes { peers[to].store.noteReads($0, in: notice.cache) }
        case .near(let message):
            deliver(message, from: from, to: to)
        case .get(let operation, let key):
            get(to, from, operation, key)
        case .fetch(let operation, let key, let caller):
            let found = storedEntry(to, key, countsAsUse: true)
            send(to, from, .fetched(operation, key: key, caller: caller, found?.stamp ?? .zero, row: found?.row))
        case .fetched(let operation, let key, let caller, let stamp, let row):
            fetched(to, caller, operation, key, stamp, row)
        case .write(let operation, let key, let row, let seen):
            write(to, from, operation, key, row, seen: seen)
        case .getResponse(let operation, let row, let isHit):
            handleReadResponse(operation, row, isHit: isHit)
        case .written(let operation, let stamp, let isIsolated):
            handleWriteResponse(operation, stamp, by: from, isIsolated: isIsolated)
        case .notOwner(let operation):
            resumeCaller(operation, after: .refused(hasSamePlacement: true))
        case .readVersioned(let operation, let key):
            handleVersionedRead(to, from, operation, key)
        case .versionedValue(let operation, let row, let seen, let isIsolated):
            handleVersionedValue(operation, row, seen, by: from, isIsolated: isIsolated)
        case .conflict(let operation):
            statistics.conflicts += 1
            resumeCaller(operation, after: .conflict)
        case .loadAtCaller(let operation, let key, let lease, let digest):
            beginLoad(at: to, for: from, operation, key, lease, digest)
        case .fill(let operation, let key, let lease, let row, let digest):
            fill(to, operation, key, lease, row, digest)
        case .replicate(let operation, let key, let stamp, let row):
            let status = ResponseStatus(apply(to, key, stamp, row))
            send(to, from, .replicated(operation, key: key, stamp, .init(status, needsEntry: row != nil)))
        case .replicated(let operation, let key, let stamp, let response):
            handleReplicated(operation, key, stamp, response, by: from, to: to)
        case .requestProgress(let isRound):
            send(to, from, .progress(through: peers[to].replication.progress.replicatedThrough, isRound: isRound))
        case .progress(let clock, let isRound):
            handleProgress(to, from, through: clock, isRound: isRound)
        case .removeOlder(let entry, let tries):
            send(to, from, .removedOlder(entry, tries: tries, isDone: removeOlder(to, entry)))
        case .removedOlder(let entry, let tries, let isDone):
            removedOlder(to, entry, tries, isDone: isDone)
        case .requestClock(let id):
            send(to, from, .clock(id))
        case .clock:
            break
        case .removeTag(let id, let tag, let stamp, let digest):
            removeTag(to, from, id, tag, stamp, digest)
        case .tagRemoved(let id, let isConfirmed):
            tagRemoved(id, by: from, isConfirmed: isConfirmed)
        }
    }

    private func isRequest(_ message: Message) -> Bool {
        if case .request = message {
            true
        } else {
            false
        }
    }

    private mutating func lost(_ message: Message, from: Int, to: Int) {
        switch message {
        case .request(let id, _, _):
            queue.push(.noResponse(from, id), at: now + 300_000_000)
        case .apply(let key, _, _):
            peers[from].machine.markDirty(slot(key), at: peers[to].id)
        case .response(let id, _, _):
            queue.push(.noResponse(to, id), at: now + 300_000_000)
        case .get(let operation, _), .getResponse(let operation, _, _), .write(let operation, _, _, _), .written(let operation, _, _),
            .notOwner(let operation), .conflict(let operation), .readVersioned(let operation, _), .versionedValue(let operation, _, _, _),
            .loadAtCaller(let operation, _, _, _), .fill(let operation, _, _, _, _):
            handleLostRequest(operation)
        case .fetch(let operation, let key, let caller):
            fetched(from, caller, operation, key, .zero, nil)
        case .fetched(let operation, let key, let caller, _, _):
            fetched(to, caller, operation, key, .zero, nil)
        case .requestClock(let id), .clock(let id):
            removals[id]?.lacksClock = true
        case .removeTag, .tagRemoved:
            break  // The request is retried until all members have acknowledged it.
        case .replicate(let id, let key, let stamp, _):
            handleReplicated(id, key, stamp, .missed, by: to, to: from)
        case .replicated(let id, let key, let stamp, _):
            handleReplicated(id, key, stamp, .missed, by: from, to: to)
        case .requestProgress(isRound: true):
            handleProgress(from, to, through: nil, isRound: true)
        case .progress(_, isRound: true):
            handleProgress(to, from, through: nil, isRound: true)
        case .near(let message):
            lost(message, from: from, to: to)
        case .requestProgress, .progress, .renew, .renewed, .recentReads:
            break
        case .removeOlder(let entry, let tries):
            removedOlder(from, entry, tries, isDone: false)
        case .removedOlder(let entry, let tries, _):
            removedOlder(to, entry, tries, isDone: false)
        }
    }

    // MARK: Callers

    private mutating func operate() {
        guard started < scenario.operations else { return }
        started += 1
        let isFilling = scenario.prefillsKeys && started <= scenario.keys
        let interval = scenario.operationInterval
        queue.push(.operate, at: now + Int64.random(in: interval.lowerBound * 1_000..<interval.upperBound * 1_000, using: &random))
        if !counts.isEmpty, !isFilling, started.isMultiple(of: 2) {
            return beginCount()
        }
        if scenario.tags > 0, !isFilling, started.isMultiple(of: 16), beginTagRemoval() {
            return
        }
        let key = isFilling ? started - 1 : Int.random(in: 0..<scenario.keys, using: &random)
        // During a partition, each side has its own member table. Any peer that has slots according to its own table can be the caller.
        let placed = scenario.splits ? Array(peers.indices) : table?.placed ?? []
        let callers = placed.filter { index in
            guard peers[index].isAlive, peers[index].version >= 0, !isIsolated(index), pause?.peer != index, stall?.peer != index else {
                return false
            }
            return !scenario.splits || tables[peers[index].version].placed.contains(index)
        }
        guard let caller = callers.randomElement(using: &random) else { return }
        let isRead = isBeingWritten[key] || input(of: key) != nil || (!isFilling && Int.random(in: 0..<4, using: &random) > 0)
        lastOperation += 1
        var operation = Operation(key: key, caller: caller, isRead: isRead, minimumVersion: acknowledgedVersions[key])
        if !isRead {
            // Update the data source before the cache, as the manual tells users to.
            isBeingWritten[key] = true
            let exists = isFilling || Int.random(in: 0..<3, using: &random) > 0
            // If there are derived values, a removal stands for an invalidation of a row that still exists.
            rows[key] = (rows[key].version + 1, exists || scenario.levels > 1)
            for dependent in dependents(of: key) {
                rows[dependent] = rows[key]
            }
            operation.row = exists ? rows[key].version : nil
            operation.minimumVersion = rows[key].version
        }
        operations[lastOperation] = operation
        begin(lastOperation)
    }

    private mutating func handleReadResponse(_ id: OperationID, _ row: Int?, isHit: Bool) {
        guard let operation = operations.removeValue(forKey: id) else { return }
        if isHit {
            statistics.hits += 1
        } else {
            statistics.loads += 1
        }
        if let load = operation.derivedLoad {
            queue.push(load(row), at: now + Int64.random(in: 100_000..<40_000_000, using: &random))
        }
        if let row, row < operation.minimumVersion, !scenario.allowsStaleReads {
            problem =
                "key \(operation.key): a read that began after version \(operation.minimumVersion) was written returned \(row), "
                + (isHit ? "held" : "loaded") + ", at \(now / 1_000_000) ms"
        }
    }

    private mutating func handleWriteResponse(_ id: OperationID, _ stamp: Stamp, by owner: Int, isIsolated: Bool) {
        guard let operation = operations.removeValue(forKey: id) else { return }
        if operation.use != nil {
            return recordAcknowledged(operation, isIsolated: isIsolated)
        }
        trace?("\(now / 1_000_000) key \(operation.key) is written at \(stamp.clock)")
        recordInJournal(operation, stamp, at: owner)
        isBeingWritten[operation.key] = false
        removeDerivedValues(after: operation)
        if peers[owner].hasCrashed, !isKnown(operation.key, stamp) {
            return
        }
        // The minority side of a partition acknowledges writes until its lease ends. When the partition heals, those values may be
        // discarded, so do not expect them to survive. Removals must survive.
        if isSplit, operation.row != nil, now - splitAt < Self.failureDetection {
            return
        }
        acknowledgedStamps[operation.key] = max(acknowledgedStamps[operation.key], stamp)
        if !peers[owner].hasCrashed || scenario.ackedBy > 1 {
            durableStamps[operation.key] = acknowledgedStamps[operation.key]
        }
        acknowledgedAt[operation.key] = now
        if pause?.peer == owner {
            allowLossIfUnreplicated(owner, has: operation.key)
        }
        acknowledgedVersions[operation.key] = max(acknowledgedVersions[operation.key], operation.minimumVersion)
    }

    /// Whether a live peer knows this stamp or a newer one for the key.
    func isKnown(_ key: Int, _ stamp: Stamp) -> Bool {
        peers.indices.contains { peers[$0].isAlive && latestKnownStamp($0, key) >= stamp }
    }

    // MARK: Owners

    func isOwner(_ index: Int, _ key: Int) -> Bool {
        peers[index].placement.owner(of: slot(key)) == peers[index].id
    }

    func access(_ index: Int, _ key: Int, forWrite: Bool = false) -> SlotAccess {
        let isFaulty = scenario.mutant == .servesDuringTakeover && isOwner(index, key)
        return SlotAccess(isFaulty ? .owner : peers[index].availability[slot(key).index], holdsLease: holdsLease(index, forWrite: forWrite))
    }

    func isServing(_ index: Int, _ key: Int) -> Bool {
        access(index, key).isServing
    }

    mutating func admitRequest(_ index: Int, _ key: Int, from caller: Int? = nil) -> Bool {
        // An isolated peer serves only its own calls. The same is true in the library, where a peer stops being isolated as soon as it
        // accepts a connection from another member.
        if isIsolated(index), caller != index {
            return false
        }
        let admission = access(index, key).admit(isOwner: isOwner(index, key))
        if admission == .takingOver {
            step(index, .demand(SlotSet([slot(key)])))
        }
        return admission == .admitted
    }

    /// Reads a key for a caller. The eviction policy counts the read as an access.
    func read(_ index: Int, _ key: Int) -> Int? {
        let row = storedEntry(index, key, countsAsUse: true)?.row
        if row != nil {
            peers[index].recentReads.record(id(key))
        }
        return row
    }

    func replicas(of key: Int, by placement: Placement) -> [PeerID] {
        placement.peers(of: slot(key), copies: scenario.copies[cache(of: key)])
    }

    /// - Parameter orExpired: Whether to include an expired value that is still within its stale window.
    func storedEntry(_ index: Int, _ key: Int, orExpired: Bool = false, countsAsUse: Bool = false) -> (stamp: Stamp, row: Int?)? {
        let store = peers[index].store
        let id = id(key)
        let now = orExpired || ttl(of: key) == nil ? tick(index) : tick(index).later(by: Self.staleWindowTicks)
        var found: (Stamp, Int?)?
        Array("\(key)".utf8).withUnsafeBytes { bytes in
            guard let info = store.entryInfo(id, bytes.bytes) else { return }
            if info.isTombstone {
                found = (info.stamp, nil)
                return
            }
            if countsAsUse {
                store.visit(id, bytes.bytes, now: now) { info, value in found = (info.stamp, value.withUnsafeBytes { Self.row($0) }) }
            } else if info.expiry.map({ !now.isAtOrAfter($0) }) ?? true {
                // Use `readBucket`, because it does not count as an access. The simulator's checks must not affect eviction.
                _ = store.readBucket(id.bucket, now: tick(index), withExpired: true, valueBytesMax: { .max }) { _, other, info, content in
                    if let content, other.elementsEqual(bytes) {
                        found = (info.stamp, Self.row(info.split(content).value))
                    }
                }
            }
        }
        return found
    }

    mutating func makeStamp(_ index: Int, above stamp: Stamp) -> Stamp {
        Stamp(
            clock: peers[index].clock.nextReading(above: stamp.clock, wallMilliseconds: wall(index)),
            origin: peers[index].id.originTag
        )
    }

    @discardableResult
    mutating func apply(_ index: Int, _ key: Int, _ stamp: Stamp, _ row: Int?) -> WriteResult {
        let bytes = Array("\(key)".utf8)
        let value = value(row, of: key)
        let store = peers[index].store
        let now = tick(index)
        trace?("\(self.now / 1_000_000) peer \(index) takes \(row.map { "\($0)" } ?? "nothing") of key \(key) at \(stamp.clock)")
        let result = bytes.withUnsafeBytes { bytes in
            value.withUnsafeBytes { value in
                row == nil
                    ? store.applyTombstone(id(key), bytes.bytes, stamp: stamp, keepUntil: Tick(now.value &+ 9_375), now: now)
                    : tags(of: key).bytes.withUnsafeBytes { tags in
                        store.apply(
                            id(key),
                            bytes.bytes,
                            value: value.bytes,
                            tags: tags,
                            stamp: stamp,
                            ttl: ttl(of: key),
                            kind: .explicit,
                            now: now
                        )
                    }
            }
        }
        if result == .stored || result == .discarded {
            invalidateNearEntries(of: key, by: index)
        }
        return result
    }

    /// Stores a write at the owner, with a new stamp above the key's latest known stamp.
    mutating func put(_ index: Int, _ key: Int, _ row: Int?, _ write: inout OwnerWrite) -> (WriteResult, Stamp) {
        let bytes = Array("\(key)".utf8)
        let value = value(row, of: key)
        let store = peers[index].store
        let now = tick(index)
        let id = id(key)
        let isServing = access(index, key, forWrite: true).isServing
        func stamp(above known: Stamp) -> Stamp? {
            write.stamp(above: known, makeStamp: { makeStamp(index, above: $0) }, isServing: { isServing })
        }
        let (result, chosen) = bytes.withUnsafeBytes { bytes in
            value.withUnsafeBytes { value in
                let tags = tags(of: key)
                let ttl = ttl(of: key)
                return row == nil
                    ? store.remove(id, bytes.bytes, keepUntil: Tick(now.value &+ 9_375), now: now) { stamp(above: $0) }
                    : tags.bytes.withUnsafeBytes { tags in
                        store.set(id, bytes.bytes, value: value.bytes, tags: tags, ttl: ttl, now: now) { stamp(above: $0) }
                    }
            }
        }
        trace?(
            "\(self.now / 1_000_000) owner \(index) stores \(row.map { "\($0)" } ?? "nothing") of key \(key) at \(chosen.clock): \(result)"
        )
        return (result, chosen)
    }

    func latestKnownStamp(_ index: Int, _ key: Int) -> Stamp {
        Array("\(key)".utf8).withUnsafeBytes { peers[index].store.latestKnownStamp(id(key), $0.bytes) }
    }

    private mutating func write(_ index: Int, _ caller: Int, _ operation: OperationID, _ key: Int, _ row: Int?, seen: Stamp?) {
        var write = OwnerWrite(ackedBy: ackedBy(of: key), isCallerLocal: caller == index, expectedStamp: seen)
        guard admitRequest(index, key, from: caller) else {
            return send(index, caller, .notOwner(operation))
        }
        let side = peers[index].replication.progress.beginWrite()
        defer { peers[index].replication.progress.endWrite(side) }
        let (result, stamp) = put(index, key, row, &write)
        let others = replicas(of: key, by: peers[index].placement).filter { $0 != peers[index].id }
        let step = write.next(after: result, others: others.count)
        guard case .replicate(let count, let isRequired) = step else {
            return send(index, caller, step == .conflict ? .conflict(operation) : .notOwner(operation))
        }
        invalidateNearEntries(of: key, by: index)
        peers[index].replication.progress.willSend(side, slot: slot(key), to: others)
        guard count > 0 else {
            replicate(index, key, stamp, row)
            return send(index, caller, .written(operation, stamp, isIsolated: hasFoundedOwnGroup(index)))
        }
        unconfirmed[operation] = PendingWrite(
            caller: caller,
            stamp: stamp,
            leaseGeneration: peers[index].lease.generation,
            isRequired: isRequired,
            confirmations: WriteConfirmations(needed: count, replicas: others.count)
        )
        for other in others.compactMap({ id in peers.firstIndex { $0.id == id } }) {
            send(index, other, .replicate(operation, key: key, stamp, row: row))
        }
    }

    mutating func replicate(_ index: Int, _ key: Int, _ stamp: Stamp, _ row: Int?) {
        for replica in replicas(of: key, by: peers[index].placement) where replica != peers[index].id {
            if let other = peers.firstIndex(where: { $0.id == replica }) {
                send(index, other, .apply(key: key, stamp, row: row))
            }
        }
    }

    private mutating func get(_ index: Int, _ caller: Int, _ operation: OperationID, _ key: Int) {
        if !isIsolated(index), access(index, key).admit(isOwner: isOwner(index, key)) == .takingOver,
            let source = peers[index].machine.takeoverSource(of: slot(key)), let other = peers.firstIndex(where: { $0.id == source })
        {
            return send(index, other, .fetch(operation, key: key, caller: caller))
        }
        guard admitRequest(index, key) else {
            return send(index, caller, .notOwner(operation))
        }
        guard let row = read(index, key) else {
            return load(index, operation, key)
        }
        send(index, caller, .getResponse(operation, row: row, isHit: true))
    }

    private mutating func fetched(_ index: Int, _ caller: Int, _ operation: OperationID, _ key: Int, _ stamp: Stamp, _ row: Int?) {
        guard peers[index].isAlive else {
            return handleLostRequest(operation)
        }
        let wouldStore = Array("\(key)".utf8).withUnsafeBytes {
            peers[index].store.wouldKeep(id(key), $0.bytes, stamp: stamp, version: 0, tags: tags(of: key))
        }
        if let row, wouldStore {
            statistics.forwardedReads += 1
            return send(index, caller, .getResponse(operation, row: row, isHit: true))
        }
        step(index, .demand(SlotSet([slot(key)])))
        send(index, caller, .notOwner(operation))
    }
}
