extension Cluster {
    private static let probeInterval = TimeSpan.seconds(1)
    /// The body of a renewal whose sender has noticed no trouble.
    private static let routineRenewalBody: [UInt8] = [1]

    static func renewalMessage(at pace: RenewalSchedule.Pace) -> Message {
        Message(.renewLease, body: pace == .urgent ? [] : routineRenewalBody)
    }

    /// Returns the response that renews another peer's ownership lease. It also tells that peer if it is sick (``SicknessReports``).
    func grantRenewal(_ message: IncomingMessage, with answer: RenewalAnswer) -> Response {
        let connection = message.reply.connection
        let routing = routing
        // A stalled pool would otherwise go unnoticed while no call waits for the peer's loaders.
        if !message.body.elementsEqual(Self.routineRenewalBody) {
            connection.requestProbe(ifOlderThan: Self.probeInterval)
        }
        let duration = SicknessReports.report(to: connection.peer, sickMembers: health.sickMembers) { member in
            routing.placement.index(of: member) != nil
        }
        // A peer that waits for admission holds up no takeover. Its reports would fail the first calls of a group that has just formed.
        let isCutOff = health.isCutOff && lifecycle.hasJoined
        return .renewed(answer, isCutOff: isCutOff, sickFor: duration ?? .zero)
    }
}
