import PeerCacheTestRuntime

/// The faults of the network.
extension EpisodePlayer {
    func slowDownNetwork(of victim: Instance) async {
        let delay = recorder.duration(upTo: .milliseconds(700))
        deployment.setLinks(between: [victim], and: others(than: [victim]), .slow(delay))
        await recorder.sleep(for: drawOutage())
    }

    func congestLinks() async {
        var remaining = chooseVictims(instances.count)
        while let instance = remaining.popLast() {
            for other in remaining where recorder.oneIn(2) {
                let delay = recorder.duration(upTo: .milliseconds(400))
                deployment.setLinks(between: [instance], and: [other], .slow(delay))
            }
        }
        await recorder.sleep(upTo: .seconds(20))
    }

    func disturbConnections(of victim: Instance) async {
        for _ in 0..<recorder.number(in: 1..<8) {
            let other = others(than: [victim])[0]
            recorder.trace("the connections from \(victim.number) to \(other.number) stall")
            victim.process.stallConnections(to: other.process, upTo: .seconds(3))
            await recorder.sleep(upTo: .seconds(1))
            if !recorder.oneIn(3) {
                recorder.trace("the connections from \(victim.number) to \(other.number) break")
                victim.process.resetConnections(to: other.process)
            }
        }
        await recorder.sleep(for: .seconds(3))
    }

    func breakLink() async {
        let pair = chooseVictims(2)
        let losesMessages = recorder.oneIn(2)
        deployment.setLinks(between: [pair[0]], and: [pair[1]], losesMessages ? .rejecting : .dropping)
        await recorder.sleep(for: drawOutage())
        // An instance that joins now fetches its data from replicas that still disagree.
        if losesMessages {
            deployment.startInstance(in: region)
        }
    }

    func joinPartially() async {
        let unreachable = Array(instances.dropFirst())
        let newcomer = deployment.startInstance(in: region)
        deployment.setLinks(between: [newcomer], and: unreachable, .dropping)
        await recorder.sleep(upTo: .seconds(2))
    }

    func partition() async {
        let minorityMax = (instances.count - 1) / 2
        let minority = chooseVictims(recorder.number(in: 1..<minorityMax + 1))
        await cutOff(minority, .dropping, for: drawOutage())
    }

    func partitionOneWay(_ victim: Instance) async {
        let isMuted = recorder.oneIn(2)
        recorder.trace("the packets \(isMuted ? "from" : "to") instance \(victim.number) are dropped")
        for other in others(than: [victim]) {
            if isMuted {
                victim.process.dropPackets(to: other.process)
            } else {
                other.process.dropPackets(to: victim.process)
            }
        }
        await letFaultLast(for: drawOutage(), without: [victim])
    }

    func cutOffPair() async {
        let pair = chooseVictims(2)
        let majority = others(than: pair)
        deployment.setLinks(between: [pair[0]], and: majority, .rejecting)
        deployment.setLinks(between: [pair[1]], and: majority, .dropping)
        await letFaultLast(for: drawOutage(), without: pair)
    }

    func cutOff(_ victims: [Instance], _ condition: LinkCondition, for duration: Duration) async {
        deployment.setLinks(between: victims, and: others(than: victims), condition)
        await letFaultLast(for: duration, without: victims)
    }
}
