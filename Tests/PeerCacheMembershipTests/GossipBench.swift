import PeerCacheCore
import PeerCacheMembership

/// Drives a single `GossipMachine` in virtual time and returns its effects. It is a class so that `#expect` can call its methods.
final class GossipBench {
    typealias Effect = GossipMachine.Effect

    var machine: GossipMachine
    var now: Instant
    private var accepted: UInt64 = 0

    /// Returns a peer ID for tests. The IDs sort by `number`, and each has a distinct origin tag.
    static func id(_ number: UInt64) -> PeerID {
        PeerID(high: number, low: number)
    }

    static func record(_ number: UInt64, incarnation: UInt32 = 1) -> MemberRecord {
        var record = MemberRecord(id: id(number), address: GossipNetwork.address(Int(number)))
        record.incarnation = incarnation
        return record
    }

    static func hours(_ count: Int) -> TimeSpan {
        TimeSpan.seconds(3_600) * count
    }

    init(
        _ number: UInt64 = 5,
        me: MemberRecord? = nil,
        configuration: GossipConfiguration = GossipConfiguration(),
        joined: Bool = true
    ) throws {
        machine = try GossipMachine(configuration, me: me ?? Self.record(number), seed: 1)
        now = Instant(monotonic: .zero, reading: ClockReading.zero.later(by: Self.hours(500_000)))
        if joined {
            _ = handle(.command(.join))
        }
    }

    /// Advances the time while `peers` respond to probes immediately, and returns all effects.
    func advance(by duration: Duration, answering peers: [UInt64]) -> [Effect] {
        var effects: [Effect] = []
        for _ in 0..<Int(duration.nanosecondsSaturating / 10_000_000) {
            effects += answer(advance(by: .milliseconds(10)), of: peers)
        }
        return effects
    }

    /// Simulates the responses of `peers`, which acknowledge pings and reject relay requests with a nack.
    /// - Returns: The given effects, followed by the effects of the responses.
    func answer(_ initial: [Effect], of peers: [UInt64]) -> [Effect] {
        var effects = initial
        var fresh = initial
        for _ in 0..<3 {
            fresh = fresh.flatMap { effect -> [Effect] in
                guard case .send(let message, let to, let connection?) = effect, peers.contains(where: { Self.id($0) == to }) else {
                    return []
                }
                let placement = machine.snapshot().digest
                switch message {
                case .ping(let sequence, _, _):
                    return handle(.message(.ack(sequence: sequence, placement: placement, updates: []), from: to, on: connection))
                case .relay(let sequence, _, _):
                    return handle(.message(.nack(sequence: sequence, updates: []), from: to, on: connection))
                default:
                    return []
                }
            }
            effects += fresh
        }
        return effects
    }

    func handle(_ input: GossipMachine.Input) -> [Effect] {
        var effects: [Effect] = []
        machine.handle(input, now: now, into: &effects)
        return effects
    }

    /// Runs every timer until `duration` has passed.
    func advance(by duration: Duration) -> [Effect] {
        var effects: [Effect] = []
        let end = now + duration
        while let due = machine.nextDeadline, due <= end {
            move(to: due)
            machine.handle(.tick, now: now, into: &effects)
        }
        move(to: end)
        return effects
    }

    private func move(to later: Instant) {
        let passed = max(.zero, later.monotonic - now.monotonic)
        now = Instant(monotonic: now.monotonic + passed, reading: now.reading.later(by: passed.roundedDownToMilliseconds))
    }

    /// Simulates a successful inbound handshake from a peer, and returns the connection.
    func accept(_ record: MemberRecord) -> ConnectionID {
        accepted += 1
        let connection = GossipMachine.inbound(accepted)
        _ = handle(.connection(connection, .established(record)))
        return connection
    }

    /// Runs timers until the next dial starts, for at most 10 s.
    func nextDial() -> (id: ConnectionID, address: PeerAddress, expecting: PeerID?)? {
        for _ in 0..<10_000 {
            for effect in advance(by: .milliseconds(1)) {
                if case .dial(let id, let address, let expecting, _) = effect {
                    return (id, address, expecting)
                }
            }
        }
        return nil
    }

    func status(_ number: UInt64) -> MemberStatus? {
        machine.snapshot().member(Self.id(number))?.status
    }
}

extension [GossipMachine.Effect] {
    var events: [MembershipEvent] {
        compactMap {
            if case .event(let event) = $0, !event.isPlacementChange {
                event
            } else {
                nil
            }
        }
    }

    var traces: [GossipTrace] {
        compactMap {
            if case .trace(let trace) = $0 {
                trace
            } else {
                nil
            }
        }
    }

    var dialled: [PeerAddress] {
        compactMap {
            if case .dial(_, let address, _, _) = $0 {
                address
            } else {
                nil
            }
        }
    }

    var dialIDs: [ConnectionID] {
        compactMap {
            if case .dial(let id, _, _, _) = $0 {
                id
            } else {
                nil
            }
        }
    }

    var resolves: Int { count { $0 == .resolve } }

    /// The updates sent to the given peer in any kind of message.
    func claims(_ number: UInt64) -> [MemberUpdate] {
        flatMap { effect -> [MemberUpdate] in
            guard case .send(let message, GossipBench.id(number), _) = effect else { return [] }
            switch message {
            case .ping(_, _, let claims), .ack(_, _, let claims), .updates(_, let claims), .relay(_, _, let claims):
                return claims
            default:
                return []
            }
        }
    }

    typealias Question = (sequence: UInt64, claims: [MemberUpdate], connection: ConnectionID?)

    func pings(_ number: UInt64) -> [Question] {
        compactMap {
            if case .send(.ping(let sequence, _, let claims), GossipBench.id(number), let on) = $0 {
                (sequence, claims, on)
            } else {
                nil
            }
        }
    }

    func acks(_ number: UInt64) -> [Question] {
        compactMap {
            if case .send(.ack(let sequence, _, let claims), GossipBench.id(number), let on) = $0 {
                (sequence, claims, on)
            } else {
                nil
            }
        }
    }

    func sent(to number: UInt64) -> [GossipMessage] {
        compactMap {
            if case .send(let message, GossipBench.id(number), _) = $0 {
                message
            } else {
                nil
            }
        }
    }

    var relays: [(sequence: UInt64, target: PeerID, to: PeerID)] {
        compactMap {
            if case .send(.relay(let sequence, let target, _), let to, _) = $0 {
                (sequence, target, to)
            } else {
                nil
            }
        }
    }

    var accusations: [Accusation] {
        compactMap {
            if case .send(.accusation(let step), _, _) = $0 {
                step
            } else {
                nil
            }
        }
    }
}

extension MembershipEvent {
    var isPlacementChange: Bool {
        if case .placementChanged = self {
            true
        } else {
            false
        }
    }
}
