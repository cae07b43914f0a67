internal import PeerCacheCore

/// Probes one member per period. A probe first pings its target directly. If there is no response, the probe asks other members (relays) to
/// ping the target, and opens new connections to the target.
extension GossipMachine {
    private static let relaysMax = 256

    /// The probe period. It is longer than configured if this peer is unhealthy or the network is slow.
    private var period: Duration {
        let scaledPeriod = scaled(configuration.period)
        let actualDelay = indirectProbeOffset
        let configuredDelay = scaled(configuration.indirectProbeOffset)
        if actualDelay <= configuredDelay {
            return scaledPeriod
        }
        return scaledPeriod * (actualDelay.nanosecondsSaturating / 1_000) / max(1, configuredDelay.nanosecondsSaturating / 1_000)
    }

    /// The delay before indirect probes start, which is at least three round trips.
    private var indirectProbeOffset: Duration {
        max(scaled(configuration.indirectProbeOffset), .nanoseconds(min(roundTrip, 10_000_000_000) * 3))
    }

    mutating func startPeriod() {
        endProbe()
        probeAt = now + period
        runMaintenance()
        if configuration.isObserver {
            return pollMembers()
        }
        guard let target = nextTarget() else { return }
        sequence &+= 1
        probe = Probe(target: target, sequence: sequence, startedAt: now, endsAt: now + period)
        probeStepAt = now
        stepProbe()
    }

    /// Returns the next present member in the round, and shuffles a new round when this one ends. O(members) once per round.
    private mutating func nextTarget() -> PeerID? {
        for _ in 0..<2 {
            while probeRoundIndex < probeRound.count {
                let target = probeRound[probeRoundIndex]
                probeRoundIndex += 1
                if let member = members[target], member.status.isPresent {
                    return target
                }
            }
            probeRound = probeTargets().shuffled(using: &random)
            probeRoundIndex = 0
        }
        return nil
    }

    /// Returns the members to probe. In a small cluster, this peer probes all others. In a large one, it probes only those that it watches.
    private func probeTargets() -> [PeerID] {
        if presentCount > configuration.fullMeshMax {
            return watchedByMe()
        }
        return members.values.filter { $0.status.isPresent && $0.record.id != me.id }.map(\.record.id)
    }

    mutating func addToProbeRound(_ id: PeerID) {
        guard presentCount <= configuration.fullMeshMax, !configuration.isObserver else { return }
        let left = probeRound.count - probeRoundIndex
        probeRound.insert(id, at: probeRoundIndex + random.below(left + 1))
    }

    // MARK: Steps

    /// Runs the probe's next step. The first steps send direct pings. One step then asks the relays and dials. The remaining steps dial.
    mutating func stepProbe() {
        probeStepAt = nil
        guard let current = probe, !current.isAnswered, links.contains(current.target) else { return }
        let pings = configuration.pingOffsets.count
        if current.step < pings {
            ping(current.target, current.sequence)
        } else {
            if current.step == pings {
                requestIndirectProbes()
            }
            if current.step - pings < configuration.freshDialsMax {
                dialAdditional(current.target)
            }
        }
        probe?.step += 1
        guard let next = stepTime(current.step + 1) else { return }
        let at = current.startedAt + next
        if at < current.endsAt {
            probeStepAt = max(at, now)
        }
    }

    /// Returns the offset of a step from the start of the probe, or `nil` if there is no such step.
    private func stepTime(_ step: Int) -> Duration? {
        let pings = configuration.pingOffsets.count
        if step < pings {
            return scaled(configuration.pingOffsets[step])
        }
        let dialIndex = step - pings
        if dialIndex > 0, dialIndex >= configuration.freshDialsMax {
            return nil
        }
        return indirectProbeOffset + scaled(configuration.freshDialEvery) * dialIndex
    }

    private mutating func ping(_ target: PeerID, _ sequence: UInt64) {
        sendOrQueue(.ping(sequence: sequence, placement: digest, updates: takeUpdates()), to: target)
    }

    private mutating func requestIndirectProbes() {
        guard let current = probe else { return }
        let chosen = randomMembers(configuration.indirectProbeCount, except: [current.target]) { $0.status == .alive }
        probe?.relays = chosen.count
        for peer in chosen {
            sendOrQueue(.relay(sequence: current.sequence, target: current.target, updates: takeUpdates()), to: peer)
        }
    }

    private mutating func endProbe() {
        guard let ended = probe else { return }
        probe = nil
        probeStepAt = nil
        guard !ended.isAnswered, let member = members[ended.target], member.status.isPresent else { return }
        // A relay that cannot reach the target sends a nack. If the nacks are missing too, this peer may itself be slow or partitioned, so
        // its health score worsens. If only one relay was asked, a missing nack is ignored, because the relay may be at fault.
        let missing = ended.relays == 1 ? 0 : ended.relays - ended.nacks
        changeHealth(by: ended.relays > 0 ? max(0, missing) : 1)
        trace(.probeFailed(ended.target))
        if now < suspicionsResumeAt {
            return
        }
        suspect(member)
    }

    // MARK: Responses

    /// Handles an ack. It may answer this peer's own probe, a ping that this peer relayed for another member, or a challenge.
    mutating func handleAck(_ sequence: UInt64, by peer: PeerID) {
        if let current = probe, current.sequence == sequence {
            probeSucceeded(measured: current.step == 1 && current.target == peer)
        }
        if let relay = relays[sequence], relay.target == peer {
            relays[sequence] = nil
            sendOrQueue(.ack(sequence: relay.sequence, placement: digest, updates: takeUpdates()), to: relay.requester)
        }
        if links.change(peer, { $0.suspicion?.sequence == sequence }) == true {
            clearSuspicion(peer)
        }
        handleCrashVoteAck(peer, sequence)
    }

    mutating func probeSucceeded(measured: Bool) {
        guard let current = probe, !current.isAnswered else { return }
        probe?.isAnswered = true
        probeStepAt = nil
        changeHealth(by: -1)
        if measured {
            noteRoundTrip((now - current.startedAt).nanosecondsSaturating)
        }
    }

    /// Updates `roundTrip`, which estimates the lower quartile of the round-trip times. A faster sample lowers the estimate by 3/64, and a
    /// slower sample raises it by 1/64. These steps balance out when a quarter of the samples are faster than the estimate.
    private mutating func noteRoundTrip(_ sample: Int64) {
        if roundTrip == 0 {
            roundTrip = max(1, sample)
            return
        }
        let step = max(4, roundTrip / 16)
        roundTrip = sample > roundTrip ? roundTrip + step / 4 : max(1, roundTrip - step * 3 / 4)
    }

    // MARK: Relaying

    mutating func relay(_ requestSequence: UInt64, to target: PeerID, for requester: PeerID) {
        guard target != me.id, members[target]?.status.isPresent == true, relays.count < Self.relaysMax else {
            return sendOrQueue(.nack(sequence: requestSequence, updates: takeUpdates()), to: requester)
        }
        sequence &+= 1
        relays[sequence] = Relay(requester: requester, sequence: requestSequence, target: target)
        ping(target, sequence)
        schedule(configuration.nackAfter, .relayNack(sequence))
        schedule(max(configuration.period, configuration.nackAfter * 2), .relayExpiry(sequence))
    }

    mutating func sendNack(_ sequence: UInt64) {
        guard let relay = relays[sequence] else { return }
        sendOrQueue(.nack(sequence: relay.sequence, updates: takeUpdates()), to: relay.requester)
    }

    mutating func handleNack(_ sequence: UInt64) {
        if let current = probe, current.sequence == sequence, !current.isAnswered {
            probe?.nacks = min(current.relays, current.nacks + 1)
        }
    }
}
