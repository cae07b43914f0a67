internal import CPeerCacheProtobuf
internal import CPeerCacheWire
internal import PeerCacheCore
package import PeerCacheMembership

extension WireEncoder {
    /// Appends one gossip message as field 5 of the frame.
    package static func gossip(_ gossip: GossipMessage, append: Append) {
        var message = empty(peercache__gossip__init)
        switch gossip {
        case .ping(let sequence, let placement, let updates):
            pack(&message, 3, sequence, placement, updates, append)
        case .ack(let sequence, let placement, let updates):
            pack(&message, 4, sequence, placement, updates, append)
        case .nack(let sequence, let updates):
            pack(&message, 5, sequence, 0, updates, append)
        case .relay(let sequence, let target, let updates):
            message.id_high = target.high
            message.id_low = target.low
            pack(&message, 6, sequence, 0, updates, append)
        case .updates(let placement, let updates):
            pack(&message, 7, 0, placement, updates, append)
        case .accusation(let accusation):
            message.kind = 8
            message.id_high = accusation.subject.high
            message.id_low = accusation.subject.low
            message.incarnation = accusation.incarnation
            message.step = UInt32(accusation.step.rawValue) + 1
            pack(&message, field: 5, append)
        case .digest(let digest):
            message.kind = 9
            message.digest = digest.low
            message.cutoff = digest.cutoff
            pack(&message, words: [digest.high], append)
        case .ranges(let cutoff, let sums):
            message.kind = 10
            message.cutoff = cutoff
            pack(&message, words: sums, append)
        case .summary(let summary):
            pack(&message, summary, append)
        case .fetch(let ids):
            message.kind = 12
            pack(&message, words: ids.flatMap { [$0.high, $0.low] }, append)
        case .sync(let members):
            message.kind = 2
            pack(&message, members: members.map { MemberUpdate($0, withRecord: true) }, append)
        case .unreachable(let address):
            message.kind = 13
            message.port = UInt32(address.port)
            var host = address.host
            host.withUTF8 { bytes in
                message.host = .init(UnsafeRawBufferPointer(bytes))
                pack(&message, field: 5, append)
            }
        }
    }

    private static func pack(
        _ message: inout Peercache__Gossip,
        _ kind: UInt32,
        _ sequence: UInt64,
        _ placement: UInt64,
        _ updates: [MemberUpdate],
        _ append: Append
    ) {
        message.kind = kind
        message.sequence = sequence
        message.digest = placement
        if updates.isEmpty {
            return pack(&message, field: 5, append)
        }
        pack(&message, members: updates, append)
    }

    private static func pack(_ message: inout Peercache__Gossip, _ summary: TableSummary, _ append: Append) {
        message.kind = 11
        message.cutoff = summary.cutoff
        message.is_complete = summary.isComplete ? 1 : 0
        message.id_high = summary.from.high
        message.id_low = summary.from.low
        let words = ([summary.through] + summary.entries.map(\.id)).flatMap { [$0.high, $0.low] }
        let states = summary.entries.map { UInt64($0.incarnation) << 3 | UInt64($0.status.rawValue) }
        pack(&message, words: words, states: states, append)
    }

    private static func pack(
        _ message: inout Peercache__Gossip,
        members: [MemberUpdate] = [],
        words: [UInt64] = [],
        states: [UInt64] = [],
        _ append: Append
    ) {
        BumpArena.withTemporary { arena in
            (message.n_members, message.members) = arena.messages(members.map { Peercache__Member($0, in: arena) })
            (message.n_words, message.words) = arena.repeated(words)
            (message.n_states, message.states) = arena.repeated(states)
            pack(&message, field: 5, append)
        }
    }
}

extension WireDecoder {
    /// Decodes a gossip message. Returns `nil` if a newer peer has sent a kind of message that this version does not know.
    static func gossip(_ message: Peercache__Gossip) throws(WireError) -> GossipMessage? {
        let id = PeerID(high: message.id_high, low: message.id_low)
        guard message.n_members <= WireLimits.membersMax, message.n_words <= 2 * WireLimits.membersMax + 2 else { throw .tooManyItems }
        let words = UnsafeBufferPointer(start: message.words, count: message.n_words)
        switch message.kind {
        case 2:
            return .sync(try elements(message.members, message.n_members).map { raw throws(WireError) in try Member(raw) })
        case 3:
            return .ping(sequence: message.sequence, placement: message.digest, updates: try updates(message))
        case 4:
            return .ack(sequence: message.sequence, placement: message.digest, updates: try updates(message))
        case 5:
            return .nack(sequence: message.sequence, updates: try updates(message))
        case 6:
            return .relay(sequence: message.sequence, target: id, updates: try updates(message))
        case 7:
            return .updates(placement: message.digest, try updates(message))
        case 8:
            // Ignore the message if a newer peer has sent a step that this version does not know.
            guard let step = message.step.checkedDecrement.flatMap(Accusation.Step.init(rawValue:)) else { return nil }
            guard id != .none, message.incarnation > 0 else { throw .badMember }
            return .accusation(Accusation(step, id, incarnation: message.incarnation))
        case 9:
            guard let high = words.first else { throw .badMember }
            return .digest(TableDigest(low: message.digest, high: high, cutoff: message.cutoff))
        case 10:
            return .ranges(cutoff: message.cutoff, sums: Array(words))
        case 11:
            return .summary(try summary(message, words))
        case 12:
            return .fetch(try ids(words[...]))
        case 13:
            guard let port = UInt16(exactly: message.port), message.host.len <= 255,
                let host = String(validating: UnsafeRawBufferPointer(message.host), as: UTF8.self)
            else { throw .badMember }
            return .unreachable(PeerAddress(host: host, port: port))
        default:
            return nil
        }
    }

    private static func updates(_ message: Peercache__Gossip) throws(WireError) -> [MemberUpdate] {
        try elements(message.members, message.n_members).map { raw throws(WireError) in try MemberUpdate(raw) }
    }

    private static func ids(_ words: Slice<UnsafeBufferPointer<UInt64>>) throws(WireError) -> [PeerID] {
        guard words.count.isMultiple(of: 2) else { throw .badMember }
        return stride(from: words.startIndex, to: words.endIndex, by: 2).map { PeerID(high: words[$0], low: words[$0 + 1]) }
    }

    private static func summary(_ message: Peercache__Gossip, _ words: UnsafeBufferPointer<UInt64>) throws(WireError) -> TableSummary {
        guard words.count >= 2, words.count - 2 == 2 * message.n_states else { throw .badMember }
        let ids = try ids(words.dropFirst(2))
        let states = UnsafeBufferPointer(start: message.states, count: message.n_states)
        var entries: [TableSummary.Entry] = []
        entries.reserveCapacity(ids.count)
        for (id, state) in zip(ids, states) {
            guard let incarnation = UInt32(exactly: state >> 3), incarnation > 0, id != .none,
                let status = MemberStatus(rawValue: UInt8(truncatingIfNeeded: state & 7)), entries.last.map({ $0.id < id }) ?? true
            else { throw .badMember }
            entries.append(TableSummary.Entry(id: id, incarnation: incarnation, status: status))
        }
        let from = PeerID(high: message.id_high, low: message.id_low)
        let through = PeerID(high: words[0], low: words[1])
        return TableSummary(from: from, through: through, entries: entries, isComplete: message.is_complete != 0, cutoff: message.cutoff)
    }
}
