internal import PeerCacheCore

extension GossipMachine {
    private static let seekTwinEvery = Duration.seconds(1)
    /// At the start, until discovery knows the others.
    static let resolveEverySearching = Duration.seconds(1)

    mutating func resolve() {
        effects.append(.resolve)
        resolveAt = now + random.around(resolvePeriod)
    }

    private var resolvePeriod: Duration {
        if !hadContact { return configuration.resolveEveryAlone }
        return places.values.contains { !$0.isKnown } ? configuration.resolveEveryPartial : configuration.resolveEvery
    }

    /// A failed or empty answer keeps the last one, as DNS may be down for a while. One that failed in part brings addresses, but others may be missing.
    mutating func discovered(_ addresses: [PeerAddress], failed: Bool) {
        if !failed { hasDiscovered = true }
        if !hasDiscovered { answeredSince = nil } else if answeredSince == nil { answeredSince = now }
        takePlaces(at: addresses)
        // Not by `solitude`: as long as addresses are being tried that says so first.
        let retriesSoon = hasDiscovered ? !hadContact && isProbablyUnlisted : now - joinedAt < configuration.searchMax
        if retriesSoon {
            resolveAt = resolveAt.map { min($0, now + random.around(Self.resolveEverySearching)) }
        }
    }

    /// The name servers know none of the names: perhaps no other peer has started yet.
    mutating func namesAreUnknown() {
        let since = answeredSince ?? now
        discovered([], failed: true)
        answeredSince = since
    }

    private mutating func takePlaces(at addresses: [PeerAddress]) {
        guard stage == .joined, !addresses.isEmpty else { return }
        var answer = SortedMap<PeerAddress, Place>()
        var dropped = 0
        for address in addresses where answer[address] == nil && address.port > 0 && !address.host.isEmpty {
            guard answer.count < configuration.candidatesMax else {
                dropped += 1
                continue
            }
            answer[address] = places[address] ?? newPlace(at: address)
        }
        if dropped > 0 { effects.append(.trace(.candidatesDropped(dropped))) }
        guard !answer.isEmpty else { return }
        places = answer
        refreshPlaces()
        dialPlaces()
        // With unknown addresses in the answer the period is shorter.
        let sooner = now + random.around(resolvePeriod)
        if let due = resolveAt, sooner < due { resolveAt = sooner }
    }

    private func newPlace(at address: PeerAddress) -> Place {
        let rank = publicHash("\(me.id) \(address)")
        return Place(dialAt: max(now, foreign[address]?.restUntil ?? now), backoff: configuration.backoffMin, rank: rank)
    }

    /// Marks the addresses at which a present member or this peer is. O(members + candidates).
    mutating func refreshPlaces() {
        guard !places.isEmpty else { return }
        var taken = Set(ownAddresses.keys.filter { !canDial($0) })  // asked for membership, never iterated
        for member in members.values where member.status.isPresent { taken.insert(member.record.address) }
        let members = members
        places.updateAll { address, place in
            place.isKnown = taken.contains(address) || place.answered.flatMap { members[$0]?.status.isPresent } ?? false
        }
    }

    /// A dial reached this process itself. The address rests for a while only, as behind a proxy it may lead elsewhere the next time. Other members
    /// with this address are challenged.
    mutating func meetMyself(at address: PeerAddress) {
        if !ownAddresses.contains(address), ownAddresses.count >= Self.ownAddressesMax, let first = ownAddresses.values.min() {
            ownAddresses.removeAll { _, until in until <= first }
        }
        ownAddresses[address] = now + configuration.foreignRest
        placesChanged = true
        meet(me.id, at: address)
    }

    /// Another process with our origin tag, mostly also our id: one of the two is a copy of the other, or was restored from a snapshot. The one that started
    /// later draws a new id; if both started at once, the one that dialled.
    mutating func meetTwin(_ record: MemberRecord, on id: ConnectionID) {
        let isLater = record.hlc < me.hlc || record.hlc == me.hlc && !Self.isInbound(id)
        if isLater, stage == .idle || stage == .joined, mayWarn(.duplicate) { emit(.duplicateIdentity) }
        effects.append(.close(id, .protocolError))
    }

    mutating func suspectTwin() { if mayWarn(.duplicateSuspected) { emit(.duplicateSuspected) } }

    /// Dials a process that is said to have our origin tag: only its handshake proves that.
    mutating func seekTwin(_ record: MemberRecord?) {
        suspectTwin()
        guard stage == .joined, let record, maySeekTwin, dials.count < configuration.dialsMax, canDial(record.address) else { return }
        twinSoughtAt = now
        startDial(to: record.address, .twin, expecting: record.id, limit: configuration.dialLimit)
    }

    var maySeekTwin: Bool { twinSoughtAt.map { now - $0 >= Self.seekTwinEvery } ?? true }

    /// Not of this cluster: rests, and warns at most once per `warningEvery`.
    mutating func meetForeigner(at address: PeerAddress, _ reason: ForeignReason) {
        let restUntil = now + rest(after: reason)
        if let place = places[address] { places[address]?.dialAt = max(place.dialAt, restUntil) }
        if let known = foreign[address], now - known.warnedAt < configuration.warningEvery {
            foreign.change(address) { ($0.restUntil, $0.reason) = (restUntil, reason) }
            return
        }
        if foreign.count >= configuration.candidatesMax {
            foreign.removeAll { _, place in now - place.warnedAt >= configuration.warningEvery }
            // No room to remember the warning, so none is given.
            if foreign.count >= configuration.candidatesMax { return }
        }
        foreign[address] = ForeignPlace(restUntil: restUntil, warnedAt: now, reason: reason)
        emit(reason == .clock ? .clockSkew(address) : .foreignPeer(address, reason))
    }

    /// A clock may be set right at any moment, which should help soon; the other reasons last.
    func rest(after reason: ForeignReason) -> Duration {
        reason == .clock ? min(.seconds(5), configuration.foreignRest) : configuration.foreignRest
    }

    /// It has ended the connection because our clocks are too far apart.
    mutating func refusedForClock(by member: Member) {
        let restUntil = now + rest(after: .clock)
        places.updateAll { _, place in
            if place.answered == member.record.id { place.dialAt = max(place.dialAt, restUntil) }
        }
        meetForeigner(at: member.record.address, .clock)
    }

    /// When a member may be dialled again whose clock is too far from ours: until then every handshake would fail. After other refusals dials go on,
    /// as some of them are evidence of a crash.
    func clockRest(of address: PeerAddress) -> Instant? {
        guard let place = foreign[address], place.reason == .clock, place.restUntil > now else { return nil }
        return place.restUntil
    }
}
