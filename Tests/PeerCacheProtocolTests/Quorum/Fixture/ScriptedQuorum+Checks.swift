import PeerCacheCore
import PeerCacheSimulation

/// The checks that apply to every schedule.
extension ScriptedQuorum {
    /// Describes a failed check or a linearizability violation, or is nil if there is none.
    var violation: String? {
        if let problem {
            return problem
        }
        var history = RegisterHistory()
        history.events = operations.flatMap(events(of:))
        return history.isLinearizable ? nil : "the history is not linearizable: \(history.events)"
    }

    private func events(of operation: Operation) -> [RegisterHistory.Event] {
        var events: [RegisterHistory.Event] = []
        // An operation without a stamp has written nothing.
        if operation.stamp != nil {
            // A loaded value may take effect at any later time.
            let end = operation.work == .load ? .max : operation.endedAt
            events.append(.init(.write(operation.content.value), start: operation.startedAt, end: end))
        }
        if case .hit(let value) = operation.outcome {
            events.append(.init(.read(value), start: operation.startedAt, end: operation.endedAt))
        }
        return events
    }

    /// Checks that the key's latest known stamp never decreases while the peer stores its slot.
    mutating func checkLatestKnownStamp(_ peer: Int) {
        let stamp = latestKnownStamp(peer)
        if let before = peers[peer].checkedStamp, before > stamp {
            problem = "the latest known stamp at peer \(peer) fell from \(before) to \(stamp)"
        }
        peers[peer].checkedStamp = stamp
    }
}
