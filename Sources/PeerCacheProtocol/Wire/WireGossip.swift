internal import CPeerCacheProtobuf
internal import CPeerCacheWire
internal import PeerCacheCore
package import PeerCacheMembership

// Encodes and decodes gossip. All kinds share one protobuf message, and `peer.proto` says which fields each kind uses.

/// The values of `Gossip.kind`. They can be added but never changed. The value 1 is retired.
private enum GossipKind: UInt32 {
    case sync = 2
    case ping = 3
    case ack = 4
    case nack = 5
    case relay = 6
    case updates = 7
    case accusation = 8
    case digest = 9
    case ranges = 10
    case summary = 11
    case fetch = 12
    case unreachable = 13
}

extension WireEncoder {
    /// Appends one gossip message to the frame.
    package static func gossip(_ gossip: GossipMessage, append: Append) {
        var message = empty(peercache__gossip__init)
        message.kind = GossipKind(gossip).rawValue
        switch gossip {
        case .ping(let sequence, let placement, let updates), .ack(let sequence, let placement, let updates):
            message.sequence = sequence
            message.digest = placement
            pack(&message, updates: updates, append)
        case .nack(let sequence, let updates):
            message.sequence = sequence
            pack(&message, updates: updates, append)
        case .relay(let sequence, let target, let updates):
            message.sequence = sequence
            message.peer = target
            pack(&message, updates: updates, append)
        case .updates(let placement, let updates):
            message.digest = placement
            pack(&message, updates: updates, append)
        case .accusation(let accusation):
            message.peer = accusation.subject
            message.incarnation = accusation.incarnation
            message.step = accusation.step.optionalField
            pack(&message, as: .gossip, append)
        case .digest(let digest):
            message.digest = digest.low
            message.cutoff = digest.cutoff.rawValue
            pack(&message, words: [digest.high], append)
        case .ranges(let cutoff, let sums):
            message.cutoff = cutoff.rawValue
            pack(&message, words: sums, append)
        case .summary(let summary):
            message.cutoff = summary.cutoff.rawValue
            message.is_complete = summary.isComplete ? 1 : 0
            message.peer = summary.from
            let ids = [summary.through] + summary.entries.map(\.id)
            pack(&message, words: ids.flatMap(\.words), states: summary.entries.map(\.wireState), append)
        case .fetch(let ids):
            pack(&message, words: ids.flatMap(\.words), append)
        case .sync(let members):
            pack(&message, updates: members.map { MemberUpdate($0, withRecord: true) }, append)
        case .unreachable(let address):
            message.port = UInt32(address.port)
            var host = address.host
            host.withUTF8 { bytes in
                message.host = .init(UnsafeRawBufferPointer(bytes))
                pack(&message, as: .gossip, append)
            }
        }
    }

    private static func pack(_ message: inout Peercache__Gossip, updates: [MemberUpdate], _ append: Append) {
        // Most probes carry no updates, so they need no arena.
        if updates.isEmpty {
            pack(&message, as: .gossip, append)
            return
        }
        BumpArena.withTemporary { arena in
            let members = updates.map { Peercache__Member($0, in: arena) }
            (message.n_members, message.members) = arena.messages(members)
            pack(&message, as: .gossip, append)
        }
    }

    private static func pack(_ message: inout Peercache__Gossip, words: [UInt64], states: [UInt64] = [], _ append: Append) {
        BumpArena.withTemporary { arena in
            (message.n_words, message.words) = arena.repeated(words)
            (message.n_states, message.states) = arena.repeated(states)
            pack(&message, as: .gossip, append)
        }
    }
}

extension WireDecoder {
    /// A summary has the most words. It has one ID for each member, and one for the end of its range.
    private static let wordsMax = PeerID.wordCount * (WireLimits.membersMax + 1)

    /// Decodes a gossip message. Returns `nil` if a newer peer has sent a kind of message that this version does not know.
    static func gossip(_ message: Peercache__Gossip) throws(WireError) -> GossipMessage? {
        guard message.n_members <= WireLimits.membersMax, message.n_words <= wordsMax else { throw .tooManyItems }
        guard let kind = GossipKind(rawValue: message.kind) else { return nil }

        let words = UnsafeBufferPointer(start: message.words, count: message.n_words)
        switch kind {
        case .sync:
            return .sync(try elements(message.members, message.n_members).map { raw throws(WireError) in try Member(raw) })
        case .ping:
            return .ping(sequence: message.sequence, placement: message.digest, updates: try updates(message))
        case .ack:
            return .ack(sequence: message.sequence, placement: message.digest, updates: try updates(message))
        case .nack:
            return .nack(sequence: message.sequence, updates: try updates(message))
        case .relay:
            return .relay(sequence: message.sequence, target: message.peer, updates: try updates(message))
        case .updates:
            return .updates(placement: message.digest, try updates(message))
        case .accusation:
            // Ignore the message if a newer peer has sent a step that this version does not know.
            guard let step = Accusation.Step(optionalField: message.step) else { return nil }
            guard message.peer != .none, message.incarnation > 0 else { throw .badMember }
            return .accusation(Accusation(step, message.peer, incarnation: message.incarnation))
        case .digest:
            guard let high = words.first else { throw .badMember }
            return .digest(TableDigest(low: message.digest, high: high, cutoff: ClockReading(rawValue: message.cutoff)))
        case .ranges:
            return .ranges(cutoff: ClockReading(rawValue: message.cutoff), sums: Array(words))
        case .summary:
            return .summary(try summary(message, words: words))
        case .fetch:
            guard words.count.isMultiple(of: PeerID.wordCount) else { throw .badMember }
            return .fetch(PeerID.list(from: words[...]))
        case .unreachable:
            return .unreachable(try PeerAddress(host: message.host, port: message.port))
        }
    }

    private static func updates(_ message: Peercache__Gossip) throws(WireError) -> [MemberUpdate] {
        try elements(message.members, message.n_members).map { raw throws(WireError) in try MemberUpdate(raw) }
    }

    /// Decodes a summary. Its words are the last ID of the range, followed by one ID for each state, in ascending order.
    private static func summary(_ message: Peercache__Gossip, words: UnsafeBufferPointer<UInt64>) throws(WireError) -> TableSummary {
        guard words.count == PeerID.wordCount * (message.n_states + 1) else { throw .badMember }
        let through = PeerID(high: words[0], low: words[1])
        let ids = PeerID.list(from: words.dropFirst(PeerID.wordCount))
        let states = UnsafeBufferPointer(start: message.states, count: message.n_states)

        var entries: [TableSummary.Entry] = []
        entries.reserveCapacity(ids.count)
        for (id, state) in zip(ids, states) {
            if let previous = entries.last, previous.id >= id {
                throw .badMember
            }
            entries.append(try TableSummary.Entry(id: id, wireState: state))
        }
        let isComplete = message.is_complete != 0
        return TableSummary(
            from: message.peer,
            through: through,
            entries: entries,
            isComplete: isComplete,
            cutoff: ClockReading(rawValue: message.cutoff)
        )
    }
}

extension GossipKind {
    init(_ message: GossipMessage) {
        self =
            switch message {
            case .sync:
                .sync
            case .ping:
                .ping
            case .ack:
                .ack
            case .nack:
                .nack
            case .relay:
                .relay
            case .updates:
                .updates
            case .accusation:
                .accusation
            case .digest:
                .digest
            case .ranges:
                .ranges
            case .summary:
                .summary
            case .fetch:
                .fetch
            case .unreachable:
                .unreachable
            }
    }
}

extension Peercache__Gossip {
    /// The target of a relay, the subject of an accusation, or the first ID of a summary's range.
    fileprivate var peer: PeerID {
        get { PeerID(high: id_high, low: id_low) }
        set {
            id_high = newValue.high
            id_low = newValue.low
        }
    }
}

extension TableSummary.Entry {
    /// A state has the member's status in its lowest bits, and the incarnation above them.
    private static let statusBits: UInt64 = 3
    private static let statusMask: UInt64 = (1 << statusBits) - 1

    fileprivate init(id: PeerID, wireState state: UInt64) throws(WireError) {
        guard id != .none, let incarnation = UInt32(exactly: state >> Self.statusBits), incarnation > 0 else { throw .badMember }
        guard let status = MemberStatus(rawValue: UInt8(state & Self.statusMask)) else { throw .badMember }
        self.init(id: id, incarnation: incarnation, status: status)
    }

    fileprivate var wireState: UInt64 { (UInt64(incarnation) << Self.statusBits) | UInt64(status.rawValue) }
}
