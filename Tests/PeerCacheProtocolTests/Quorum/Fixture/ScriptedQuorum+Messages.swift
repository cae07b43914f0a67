import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore

/// The messages between the peers. Each message stays in flight until the test delivers or drops it.
extension ScriptedQuorum {
    enum Message {
        case seal(VoterMachine.CallID, [UInt8], placement: UInt64)
        case sealed(VoterMachine.CallID, [UInt8]?)
        case pull(VoterMachine.CallID, PullRequest)
        case transferBatch(VoterMachine.CallID, PullRequest, [UInt8]?)
        case query(Attempt, wantsValue: Bool)
        case queryResponse(Attempt, QuorumRead.Response?, value: Int?)
        case apply(Attempt, Stamp, Content)
        case applied(Attempt, Stamp, WriteResult?)
    }

    enum Kind {
        case seal
        case sealed
        case pull
        case transferBatch
        case query
        case queryResponse
        case apply
        case applied
    }

    /// A message in flight.
    struct Envelope {
        var from: Int
        var to: Int
        var message: Message

        var kind: Kind {
            switch message {
            case .seal: .seal
            case .sealed: .sealed
            case .pull: .pull
            case .transferBatch: .transferBatch
            case .query: .query
            case .queryResponse: .queryResponse
            case .apply: .apply
            case .applied: .applied
            }
        }

        /// The read or write that the message belongs to, if any.
        var operation: Int? {
            switch message {
            case .seal, .sealed, .pull, .transferBatch:
                nil
            case .query(let attempt, _), .queryResponse(let attempt, _, _), .apply(let attempt, _, _), .applied(let attempt, _, _):
                attempt.operation
            }
        }

        /// Whether both the sender and the receiver are in `peers`.
        func isAmong(_ peers: [Int]) -> Bool {
            peers.contains(from) && peers.contains(to)
        }
    }

    /// The maximum number of messages that one call to `run` delivers.
    private static let deliveriesMax = 10_000

    mutating func send(_ message: Message, from: Int, to: Int) {
        inFlight.append(Envelope(from: from, to: to, message: message))
    }

    /// Delivers all messages that match `mayArrive` in order, including those sent in response. The others stay in flight.
    mutating func run(_ mayArrive: (Envelope) -> Bool = { _ in true }) {
        for _ in 0..<Self.deliveriesMax {
            guard let position = inFlight.firstIndex(where: mayArrive) else { return }
            let envelope = inFlight.remove(at: position)
            now += 1_000
            deliver(envelope)
        }
        problem = "the peers did not stop sending messages"
    }

    /// Drops the messages in flight that match `isLost`.
    mutating func lose(_ isLost: (Envelope) -> Bool = { _ in true }) {
        let lost = inFlight.filter(isLost)
        inFlight.removeAll(where: isLost)
        for envelope in lost {
            handleLoss(of: envelope)
        }
    }

    /// Tells a `VoterMachine` that its call has failed. Reads and writes do not notice a lost message.
    private mutating func handleLoss(of envelope: Envelope) {
        switch envelope.message {
        case .seal(let call, _, _), .pull(let call, _):
            fail(call, at: envelope.from)
        case .sealed(let call, _), .transferBatch(let call, _, _):
            fail(call, at: envelope.to)
        case .query, .queryResponse, .apply, .applied:
            break
        }
    }

    private mutating func fail(_ call: VoterMachine.CallID, at requester: Int) {
        if peers[requester].isAlive {
            step(requester, .answered(call, .none))
        }
    }

    private mutating func deliver(_ envelope: Envelope) {
        let sender = envelope.from
        let receiver = envelope.to
        guard peers[receiver].isAlive else {
            handleLoss(of: envelope)
            return
        }
        _ = peers[receiver].clock.merge(
            reading(sender),
            at: WallTime(milliseconds: wallMilliseconds(receiver)),
            offsetMax: .milliseconds(10_000)
        )

        switch envelope.message {
        case .seal(let call, let bytes, let placement):
            let response = handleSeal(receiver, bytes, placement: placement)
            send(.sealed(call, response), from: receiver, to: sender)
        case .sealed(let call, let bytes):
            handleSealResponse(receiver, call, bytes)
        case .pull(let call, let pull):
            send(.transferBatch(call, pull, transferBatch(receiver, pull)), from: receiver, to: sender)
        case .transferBatch(let call, let pull, let bytes):
            handleTransferBatch(receiver, from: sender, call, pull, bytes)
        case .query(let attempt, let wantsValue):
            handleQuery(receiver, attempt, wantsValue: wantsValue)
        case .queryResponse(let attempt, let response, let value):
            handleQueryResponse(attempt, response, value: value)
        case .apply(let attempt, let stamp, let content):
            handleApply(receiver, attempt, stamp, content)
        case .applied(let attempt, let stamp, let result):
            handleApplyResponse(attempt, stamp, result)
        }
    }
}
