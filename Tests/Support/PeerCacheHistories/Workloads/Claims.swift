import PeerCache
import PeerCacheCoordination
import PeerCacheCore

/// All instances compete for the same claims, and each claim must be granted at most once.
final class Claims: Workload {
    private let recorder: Recorder
    private let grants = Lock<[Recorder.CallIndex]>([])

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        Client { await self.claim(peer, on: instance) }
    }

    /// Asks for the claim of the current second, or for that of an earlier one.
    private func claim(_ peer: CachePeer, on instance: Instance) async {
        let second = Int(recorder.now.sinceStart / .seconds(1))
        let key = recorder.oneIn(2) ? second : recorder.number(in: 0..<second + 1)
        let call = recorder.beginCall(.init("claim", .write), key: key, on: instance)
        let isGranted = await recorder.run(call) { try await peer.claim("report-\(key)", for: .hours(1)) }
        if isGranted == true {
            grants.withLock { $0.append(call) }
        } else if isGranted == false {
            // A refusal has only read the existing claim.
            recorder.update { $0.calls[call].operation = .init("claim", .read) }
        }
    }

    func violations(in history: History) -> [String] {
        var latestGrants: [Int: Call] = [:]
        return grants.withLock { $0 }.compactMap { index in
            let grant = history.calls[index]
            guard let earlier = latestGrants.updateValue(grant, forKey: grant.key) else { return nil }
            guard !history.mayLoseData(from: earlier.start, to: grant.end) else { return nil }
            return "A claim was granted twice: \(earlier) and \(grant)"
        }
    }
}
