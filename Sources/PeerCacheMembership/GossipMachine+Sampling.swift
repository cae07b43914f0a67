internal import PeerCacheCore

/// Chooses random members to receive gossip, relay probes and take part in full syncs.
extension GossipMachine {
    /// The limits that determine how members are sampled.
    private enum SamplingLimits {
        /// A list is short if it has at most this many links for each wanted or excluded member, plus ``extraLinks``.
        static let linksPerMember = 4
        static let extraLinks = 16
        /// Sampling from a long list stops after this many draws for each wanted member, plus ``extraDraws``.
        static let drawsPerMember = 8
        static let extraDraws = 16
    }

    /// Returns up to `count` distinct random members other than this peer. They are sampled from `links` rather than the member table,
    /// because after many restarts the table consists mostly of departed members.
    mutating func randomMembers(
        _ count: Int,
        except excluded: [PeerID] = [],
        where isEligible: (Member) -> Bool = { $0.status.isPresent }
    ) -> [PeerID] {
        guard count > 0, !links.isEmpty else { return [] }

        // In a short list, independent draws would often hit members that are excluded or already chosen.
        let shortListMax = SamplingLimits.linksPerMember * (count + excluded.count) + SamplingLimits.extraLinks
        if links.count <= shortListMax {
            let candidates = links.keys.filter { isCandidate($0, except: excluded, where: isEligible) }
            return draw(count, from: candidates)
        }

        // In a long list most draws succeed, so filtering the whole list is unnecessary.
        let attemptsMax = SamplingLimits.drawsPerMember * count + SamplingLimits.extraDraws
        var chosen: [PeerID] = []
        for _ in 0..<attemptsMax where chosen.count < count {
            let index = random.below(links.count)
            let id = links.keys[index]
            if !chosen.contains(id), isCandidate(id, except: excluded, where: isEligible) {
                chosen.append(id)
            }
        }
        return chosen
    }

    private func isCandidate(_ id: PeerID, except excluded: [PeerID], where isEligible: (Member) -> Bool) -> Bool {
        guard id != me.id, !excluded.contains(id), let member = members[id] else { return false }
        return isEligible(member)
    }

    /// Draws up to `count` candidates without replacement.
    private mutating func draw(_ count: Int, from candidates: consuming [PeerID]) -> [PeerID] {
        var remaining = candidates
        var chosen: [PeerID] = []
        while chosen.count < count, !remaining.isEmpty {
            let index = random.below(remaining.count)
            chosen.append(remaining[index])
            remaining.swapAt(index, remaining.count - 1)
            remaining.removeLast()
        }
        return chosen
    }
}
