extension AdminPage {
    /// The overview's section on the remote regions, each in the worst state that any peer reports.
    var regions: HTML {
        var worstByName: [String: PeerStatus.Region] = [:]
        for region in status.reported.flatMap(\.regions) {
            var worst = worstByName[region.name] ?? region
            worst.isReached = worst.isReached && region.isReached
            worst.behindMilliseconds = max(worst.behindMilliseconds, region.behindMilliseconds)
            worstByName[region.name] = worst
        }

        var table = Table(title: "Other regions", headings: ["Region", "State"])
        for region in worstByName.values.sorted(naturallyBy: \.name) {
            table.addRow(.name(region.name), [.text(region.stateText)])
        }
        return table.html
    }
}

extension PeerStatus.Region {
    var stateText: String {
        guard delay >= .seconds(1) else {
            return isReached ? "up to date" : "unreachable"
        }
        let delayText = "invalidations delayed by \(NumberFormat.span(delay))"
        return isReached ? delayText : "unreachable, \(delayText)"
    }
}
