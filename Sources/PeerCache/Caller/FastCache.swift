internal import Logging
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport
internal import Synchronization

/// The way of an operation at its caller, in fast caches: to the key's owner, and on to its successor if it has gone. ``CallerOperation`` decides, and
/// ``run(_:_:_:)`` does what it says; below are the requests of reads, writes and changes.
struct KeyClient {
    /// Who asks: the peer of the cache, or an observer of another region.
    let peer: LocalPeer

    enum Attempt<Result> {
        case done(Result)
        /// - Parameter error: what the operation throws if this was the last attempt; reads load then.
        case failed(CallerOperation.Event, (any Error)? = nil)
    }

    /// - Parameter attempt: asks a peer, or does what else a read does without its owner.
    func run<Result>(
        _ kind: CallerOperation.Kind, _ hash: UInt64,
        _ attempt: (CallerOperation.Step, Routing, Deadline) async throws -> Attempt<Result>
    ) async throws -> Result {
        let timeout = peer.requestPatience.nanoseconds
        var now = ClusterClock.monotonicNanoseconds
        var operation = CallerOperation(kind, timeout: timeout, now: now, limit: Deadline.limit), event = CallerOperation.Event.begins
        let deadline = Deadline(nanoseconds: operation.deadline, requestTimeout: timeout)
        var digest: UInt64 = 0, problem: (any Error)?
        while true {
            let routing = peer.table.routing, owner = routing.owner(hash)
            let step = operation.next(after: event, owner: owner, now: now)
            switch step {
            case .ask, .askCopies, .load:
                digest = routing.digest
                do {
                    switch try await attempt(step, routing, deadline) {
                    case .done(let result): return result
                    case .failed(let next, let error): (event, problem) = (next, error)
                    }
                } catch { throw operation.isAmbiguous ? Self.unsure(error) : error }
            case .wait(let other, let nanoseconds):
                event = .waited(hasCome: await peer.waitForPath(to: other, orChangeOf: digest, within: .nanoseconds(nanoseconds)))
                try Task.checkCancellation()
            case .fail:
                let error: any Error = owner == nil ? nobodyOwns : problem ?? nobodyOwns
                throw operation.isAmbiguous ? Self.unsure(error) : error
            }
            now = ClusterClock.monotonicNanoseconds
        }
    }

    /// The error of a write of which an earlier attempt may have taken effect.
    static func unsure(_ error: any Error) -> any Error {
        guard let error = error as? PeerCacheError, error.code != .indeterminate else { return error }
        return PeerCacheError(.indeterminate, "an earlier attempt was sent and not answered", underlying: error)
    }

    var nobodyOwns: PeerCacheError {
        PeerCacheError(
            .peerUnreachable,
            peer.isObserver
                ? "this observer has found no peer of the cluster: check `discovery`"
                : "no peer holds slots: all have weight 0 or are leaving, or this one joins again")
    }

    /// The other peer does not see itself as the owner. If it has other members than this one, both compare their lists.
    func refused(_ answer: PeerResponse, by other: PeerID, _ routing: Routing) -> CallerOperation.Event {
        let isAgreed = answer.placement == routing.digest
        if !isAgreed { peer.synchronize(with: other) }
        return .refused(isAgreed: isAgreed)
    }
}

/// A fast cache: the owner of a key alone answers reads of it and orders its writes; the other holders follow (`Protocol.md, "Fast caches"`). Here is
/// what its callers do; ``KeyOwner`` is what the owner does.
struct FastCache: Consistency {
    let cache: UntypedCache
    var peer: LocalPeer { cache.peer }
    var options: CacheOptions { cache.options }
    private var client: KeyClient { KeyClient(peer: peer) }
}

// MARK: Reads

extension FastCache {
    /// Asks the owner; if it is silent, the other holders; at last the loader here.
    func read(_ key: HashedKey, offers: Bool) async throws -> ReadOutcome {
        let kind = CallerOperation.Kind.read(loads: cache.loader != nil || offers, isPatient: !offers && needsAnswer)
        return try await client.run(kind, key.hash) { step, routing, deadline -> KeyClient.Attempt<ReadOutcome> in
            switch step {
            case .ask(let owner) where owner == routing.me: return try await readHere(key, offers: offers)
            case .ask(let owner): return try await read(key, at: owner, routing, offers: offers, deadline)
            case .askCopies(let silent):
                if let found = try await readElsewhere(key, routing, silent: silent, deadline: deadline) { return .done(.found(found)) }
                return .failed(.heldNowhere(isReached: peer.isReached(silent)))
            case .load, .wait, .fail:
                if peer.isObserver, cache.loader == nil, !offers, routing.placement.isEmpty { throw client.nobodyOwns }
                cache.trail.note(key.hash, .absent, .ownerLost)
                if !offers { try checkAnswered() }
                return .done(try await loadHere(key, offers: offers))
            }
        }
    }

    /// A read throws if nobody answers.
    private var needsAnswer: Bool { cache.throwsIfUnreachable && cache.loader == nil }

    /// Nobody has said that the key has no value.
    private func checkAnswered() throws {
        if needsAnswer { throw PeerCacheError(.peerUnreachable, "cache \"\(cache.name)\": no peer that could have the value answers") }
        if cache.loader == nil { cache.unansweredReads.add(1, ordering: .relaxed) }
    }

    /// This peer is the owner.
    private func readHere(_ key: HashedKey, offers: Bool) async throws -> KeyClient.Attempt<ReadOutcome> {
        switch cache.owner.read(key.hash, peer.table.routing, offers: offers, lookUp: { cache.owner.held(key) }) {
        case .found(let found): return .done(.found(found))
        case .absent: return .done(.found(nil))
        case .takingOver:
            let found = await withCheckedContinuation { continuation in
                cache.owner.readFromTakeoverSource(key) { continuation.resume(returning: $0) }
            }
            if let found { return .done(.found(found)) }
            fallthrough
        case .refused: return notServing(canLoad: offers || cache.loader != nil)
        case .later: break
        }
        let load = await cache.joinLoad(key, offers: offers)
        if case .tooLong = load { return .done(try await cache.loadHere(key, offers: offers)) }
        return try cache.result(of: load).map { .done($0) } ?? notServing(canLoad: offers || cache.loader != nil)
    }

    private func read(
        _ key: HashedKey, at owner: PeerID, _ routing: Routing, offers: Bool, _ deadline: Deadline
    ) async throws -> KeyClient.Attempt<ReadOutcome> {
        let flags: RequestFlags = offers ? .loads : cache.loader == nil ? .none : .mayLoad
        // Even without a loader, the owner may be waiting for another caller's `getOrLoad`. The deadline applies only if it is unresponsive.
        var patience = cache.loadPatience
        if flags == .none { patience.silenceDeadline = deadline.nanoseconds }
        switch await ask(owner, about: key, flags: flags, patience: patience) {
        case .success(let response):
            // A peer of an earlier version does not say why.
            if response.status != .ok { cache.trail.note(key.hash, .absent, response.miss.map { MissReason($0) }) }
            switch response.status {
            case .ok:
                var found = Found(response, source: .peer)
                found.isCacheable = cache.keepsNear && peer.coherence.mayKeep(response.near, from: owner)
                return .done(.found(found))
            case .absent: return .done(.found(nil))
            case .load: return .done(.lease(LoadLease(response, of: owner)))
            case .notOwner: return .failed(client.refused(response, by: owner, routing))
            case .shuttingDown where needsAnswer && !offers: return .failed(.refused(isAgreed: true))  // soon it has a successor
            case .noLoader, .valueTooLarge, .shuttingDown: return .done(try await loadHere(key, offers: offers))
            default: throw cache.error(of: response, from: owner)
            }
        case .failure(let failure): return .failed(.unanswered(try silence(failure, of: owner)))
        }
    }

    /// As a change that keeps what is held: the owner, whatever its version, answers such a question without loading.
    func readHeld(_ key: HashedKey) async throws -> Found? {
        try await client.run(.read(loads: false, isPatient: needsAnswer), key.hash) {
            step, routing, deadline -> KeyClient.Attempt<Found?> in
            switch step {
            case .ask(let owner) where owner == routing.me:
                guard let look = await cache.owner.look(at: key) else { return notServing() }
                return .done(look.found)
            case .ask(let owner): return try await readHeld(key, at: owner, routing, deadline)
            case .askCopies(let silent):
                if let found = try await readElsewhere(key, routing, silent: silent, deadline: deadline) { return .done(found) }
                return .failed(.heldNowhere(isReached: peer.isReached(silent)))
            case .load, .wait, .fail:
                if peer.tasks.isStopped { throw PeerCacheError(.shuttingDown, "the peer has stopped") }
                if peer.isObserver, routing.placement.isEmpty { throw client.nobodyOwns }
                try checkAnswered()
                return .done(nil)
            }
        }
    }

    private func readHeld(
        _ key: HashedKey, at owner: PeerID, _ routing: Routing, _ deadline: Deadline
    ) async throws -> KeyClient.Attempt<Found?> {
        let answer = await cache.call(owner, .look, about: key.bytes, patience: Patience(deadline), leavesSilent: true) {
            $0.flags = .readOnly
        }
        switch answer {
        case .success(let response):
            giveBack(Look(found: nil, guardStamp: response.stamp, turn: response.turn), of: key, to: owner)
            switch response.status {
            case .ok: return .done(Found(response, source: .peer))
            // Without the cache it holds nothing of it.
            case .absent, .noLoader: return .done(nil)
            case .overtaken: return .failed(.overtaken)
            case .notOwner: return .failed(client.refused(response, by: owner, routing))
            case .shuttingDown: return .failed(.refused(isAgreed: true))  // soon it has a successor
            default: throw cache.error(of: response, from: owner)
            }
        case .failure(let failure): return .failed(.unanswered(try silence(failure, of: owner)))
        }
    }

    /// The loader of this process, as nobody else answers or loads. If it fails, the expired value of any holder.
    private func loadHere(_ key: HashedKey, offers: Bool) async throws -> ReadOutcome {
        do { return try await cache.loadHere(key, offers: offers) } catch {
            guard let found = await expired(key) else { throw error }
            return .found(found)
        }
    }

    func expired(_ key: HashedKey) async -> Found? {
        guard cache.afterlife > 0,
            let found = try? await readElsewhere(key, peer.table.routing, orExpired: true, deadline: peer.makeDeadline())
        else { return nil }
        if found.ttlMilliseconds == 0 { cache.counters.add(.expiredHits) }
        return found
    }

    /// The owner does not answer: what do the other holders have? They answer what they hold and never load.
    /// - Parameters:
    ///   - silent: the owner; nil: it is asked, too.
    ///   - orExpired: a value that is over its time to live will do.
    private func readElsewhere(
        _ key: HashedKey, _ routing: Routing, silent: PeerID? = nil, orExpired: Bool = false, deadline: Deadline
    ) async throws -> Found? {
        if let silent {
            peer.logger.debug(
                "owner does not answer", metadata: [LogKey.peer.rawValue: "\(silent)", LogKey.cache.rawValue: "\(cache.name)"])
        }
        let flags: RequestFlags = orExpired ? [.fallback, .expired] : .fallback, owner = silent ?? routing.owner(key.hash)
        for holder in routing.holders(key.hash, copies: options.copies) where holder != silent {
            var found: Found?
            if holder == routing.me {
                // From a peer that is cut off nobody hears of removals.
                let isCurrent = owner.map { $0 == peer.me || peer.isReached($0) } ?? true
                if cache.owner.mayUseHeld(key.hash), isCurrent { found = cache.held(key, orExpired: orExpired) }
            } else if case .success(let response) = await ask(holder, about: key, flags: flags, patience: Patience(deadline)),
                response.status == .ok
            {
                found = Found(response, source: .fallback)
            }
            if var found {
                found.source = .fallback  // also from the own store
                found.isCacheable = false  // a copy may lag behind its silent owner
                return found
            }
            try Task.checkCancellation()
        }
        return nil
    }

    private func ask(
        _ other: PeerID, about key: HashedKey, flags: RequestFlags, patience: Patience
    ) async -> Result<PeerResponse, PeerCallError> {
        await cache.call(other, .get, about: key.bytes, patience: patience, leavesSilent: true) {
            $0.flags = cache.keepsNear ? flags.union(.near) : flags
        }
    }
}

// MARK: Writes

extension FastCache {
    func write(_ content: Content, to key: HashedKey) async throws -> Written { try await write(content, to: key, olderThan: nil) }

    /// - Parameter written: a write that a crashed owner has confirmed: only what is older than that goes. Nil: an ordinary write.
    func write(_ content: Content, to key: HashedKey, olderThan written: Stamp?) async throws -> Written {
        try await client.run(.write, key.hash) { step, routing, deadline -> KeyClient.Attempt<Written> in
            guard case .ask(let owner) = step else { return .failed(.refused(isAgreed: true), unsettled) }
            guard owner == routing.me else {
                if written == nil { cache.dropNear(key, below: nil) }
                return try await write(content, to: key, olderThan: written, at: owner, routing, deadline)
            }
            let stored = try await cache.owner.write(KeyOwner.Write(content: content, written: written), to: key, deadline: deadline)
            if stored.step == .refuse { return notServing() }
            return .done(Written(stamp: stored.stamp, isCacheable: stored.status == .ok && peer.isServing(key.hash)))
        }
    }

    private func write(
        _ content: Content, to key: HashedKey, olderThan written: Stamp?, at owner: PeerID, _ routing: Routing, _ deadline: Deadline
    ) async throws -> KeyClient.Attempt<Written> {
        if peer.isCutOff(from: owner) { return notServing() }
        let kind: RequestKind = if written != nil { .removeOlder } else if case .tombstone = content { .remove } else { .set }
        let answer = await peer.writeFence.attempt(at: peer.clock) { begun, fence in
            await cache.send(kind, content, of: key, stamp: written ?? begun, to: owner, patience: Patience(deadline)) {
                $0.guardStamp = fence
            }
        }
        switch answer {
        case .success(let response):
            switch response.status {
            case .superseded:
                cache.dropNear(key, below: response.stamp)
                return .done(Written(stamp: response.stamp, isCacheable: false))
            case .ok:
                if written == nil { acknowledged(key, response.stamp, by: owner) }
                let isCacheable = cache.keepsNear && peer.coherence.mayKeep(response.near, from: owner)
                return .done(Written(stamp: response.stamp, isCacheable: isCacheable))
            case .notOwner: return .failed(client.refused(response, by: owner, routing), unsettled)
            case .tooLate: return .failed(.tooLate, tooLate(for: owner))
            case .timedOut: throw cache.owner.unconfirmed
            default: throw cache.error(of: response, from: owner)
            }
        case .failure(let failure): return try unanswered(failure, by: owner, mayHaveWritten: true)
        }
    }

    /// Changes a key: looks at it at its owner, decides, and writes if the key still has the guard that was seen.
    func change<Result>(_ key: HashedKey, _ decide: (Found?) throws -> (Change, Result)) async throws -> Result {
        // It stands for a strict one in a test, which must not find more than users have.
        if options.scheme != nil { throw StrictCache.cannotChange(cache) }
        var wantsTurn = false
        return try await client.run(.change, key.hash) { step, routing, deadline -> KeyClient.Attempt<Result> in
            guard case .ask(let owner) = step else { return .failed(.refused(isAgreed: true), unsettled) }
            let attempt =
                owner == routing.me
                ? try await changeHere(key, deadline, wantsTurn: wantsTurn, decide)
                : try await change(key, at: owner, routing, deadline, wantsTurn: wantsTurn, decide)
            if case .failed(.overtaken, _) = attempt { wantsTurn = true }
            return attempt
        }
    }

    private func changeHere<Result>(
        _ key: HashedKey, _ deadline: Deadline, wantsTurn: Bool, _ decide: (Found?) throws -> (Change, Result)
    ) async throws -> KeyClient.Attempt<Result> {
        let turn = await cache.updateQueue.take(key.bytes, isWanted: wantsTurn, until: deadline.nanoseconds)
        // If the wait has timed out, `decide` could see a transaction that is only partly written.
        if cache.updateQueue.blocksWrite(of: key.bytes, turn: turn) { return notServing() }
        guard let look = await cache.owner.look(at: key, turn: turn) else { return notServing() }
        // Once more for what is not written.
        defer { cache.updateQueue.end(key.bytes, look.turn) }
        let (change, result) = try decide(look.found)
        guard case .write(let content, let kept) = change else { return .done(result) }
        let whole = key.withView { cache.owner.complete(content, keeping: kept, of: $0, seen: look.guardStamp) }
        guard let whole else { return overtaken() }
        switch try await cache.owner.write(KeyOwner.Write(content: whole, look: look), to: key, deadline: deadline).step {
        case .copy, .superseded: return .done(result)
        case .overtaken, .tooLate: return overtaken()
        case .refuse: return notServing()
        }
    }

    private func change<Result>(
        _ key: HashedKey, at owner: PeerID, _ routing: Routing, _ deadline: Deadline, wantsTurn: Bool,
        _ decide: (Found?) throws -> (Change, Result)
    ) async throws -> KeyClient.Attempt<Result> {
        let look: Look
        let patience = Patience(deadline)
        switch await cache.call(owner, .look, about: key.bytes, patience: patience, { if wantsTurn { $0.flags = .turn } }) {
        case .success(let response):
            switch response.status {
            case .ok: look = Look(found: Found(response, source: .peer), guardStamp: response.stamp, turn: response.turn)
            case .absent: look = Look(found: nil, guardStamp: response.stamp, turn: response.turn)
            case .overtaken: return overtaken()
            case .notOwner: return .failed(client.refused(response, by: owner, routing), unsettled)
            default: throw cache.error(of: response, from: owner)
            }
        case .failure(let failure): return try unanswered(failure, by: owner, mayHaveWritten: false)
        }
        var isWritten = false
        defer { if !isWritten { giveBack(look, of: key, to: owner) } }
        let (change, result) = try decide(look.found)
        guard case .write(let content, let kept) = change else { return .done(result) }
        isWritten = true
        let begun = Stamp(clock: peer.clock.reading(), origin: 0)
        let answer = await cache.send(.change, content, of: key, stamp: begun, to: owner, patience: Patience(deadline)) {
            $0.guardStamp = look.guardStamp
            $0.turn = look.turn
            $0.flags.formUnion(kept.flags)
        }
        switch answer {
        case .success(let response):
            switch response.status {
            case .ok: acknowledged(key, response.stamp, by: owner)
            case .superseded: cache.dropNear(key, below: response.stamp)
            case .overtaken, .tooLate: return overtaken()
            case .notOwner: return .failed(client.refused(response, by: owner, routing), unsettled)
            case .timedOut: throw cache.owner.unconfirmed
            default: throw cache.error(of: response, from: owner)
            }
            return .done(result)
        case .failure(let failure): return try unanswered(failure, by: owner, mayHaveWritten: true)
        }
    }

    /// Nothing is to be written: others need not wait.
    private func giveBack(_ look: Look, of key: HashedKey, to owner: PeerID) {
        guard look.turn != 0 else { return }
        peer.directory.connection(to: owner)?.post { id, frames in
            cache.withRequest(.change, about: key.bytes) { request in
                (request.id, request.flags, request.turn) = (id, .turn, look.turn)
                frames.append(request)
            }
        }
    }

    /// Another peer has carried out a write.
    func acknowledged(_ key: HashedKey, _ stamp: Stamp, by owner: PeerID) {
        cache.dropNear(key, below: stamp)
        if CallerJournal.isNeeded(ackedBy: options.ackedBy, copies: options.copies) { peer.journal.note(key, of: cache, stamp, at: owner) }
    }
}

// MARK: What went wrong

extension FastCache {
    /// - Throws: what ends the operation.
    private func silence(_ failure: PeerCallError, of owner: PeerID) throws -> CallerOperation.Silence {
        switch failure {
        case .cancelled: throw CancellationError()
        case .overloaded: throw cache.tooMuch(for: owner)
        case .unreachable: .unreachable
        case .closed: .closed
        case .timedOut: .silent
        }
    }

    /// - Parameter mayHaveWritten: what was sent changes the key.
    private func unanswered<Result>(
        _ failure: PeerCallError, by owner: PeerID, mayHaveWritten: Bool
    ) throws -> KeyClient.Attempt<Result> {
        let silence = try silence(failure, of: owner), mayHaveWritten = mayHaveWritten && silence != .unreachable
        guard !peer.tasks.isStopped else {
            guard mayHaveWritten else { throw PeerCacheError(.shuttingDown, "the peer has stopped") }
            throw PeerCacheError(
                .indeterminate, "this peer stopped before peer \(owner), the key's owner, had confirmed the write", underlying: failure)
        }
        let error =
            mayHaveWritten
            ? PeerCacheError(.indeterminate, "peer \(owner), the key's owner, did not confirm the write", underlying: failure)
            : PeerCacheError(.peerUnreachable, "peer \(owner), the key's owner, cannot be reached, and none has taken its place")
        return .failed(.unanswered(silence, mayHaveWritten: mayHaveWritten), error)
    }

    private func overtaken<Result>() -> KeyClient.Attempt<Result> {
        .failed(
            .overtaken, PeerCacheError(.overloaded, "cache \"\(cache.name)\": others changed the key first each time; nothing happened"))
    }

    private func tooLate(for owner: PeerID) -> PeerCacheError {
        PeerCacheError(
            .peerUnreachable,
            "peer \(owner), the key's owner, reads requests later than requestTimeout (\(peer.configuration.requestTimeout)), or the times of the two "
                + "peers differ by that")
    }

    /// This peer was asked as the owner, but does not serve the key's slot.
    ///
    /// A takeover or a short lapse of the lease is worth waiting for. A peer that is still searching has already waited in `prepare`.
    private func notServing<Result>(canLoad: Bool = false) -> KeyClient.Attempt<Result> {
        let error = PeerCacheError(.peerUnreachable, "This peer is not in contact with a majority of its cluster. Nothing was changed.")
        guard peer.lease.hasLapsed else { return .failed(.refused(isAgreed: true), peer.lease.allowsWrites ? unsettled : error) }
        return .failed(canLoad || !peer.life.speaksAsOwner ? .notAuthoritative : .refused(isAgreed: true), error)
    }

    private var unsettled: PeerCacheError {
        PeerCacheError(.peerUnreachable, "The key was locked, or its owner was not ready to serve it in time. Nothing was changed.")
    }
}
