/// The result of one check as it appears in the report and in the JSON output.
struct CheckResult: Encodable, Sendable {
    /// The letter that identifies the check.
    var check: String
    var name: String
    var passed: Bool
    /// A human-readable summary of the measurements, or the reason why the check could not run.
    var detail: String
    /// The measurements in machine-readable form. Each name includes its unit, if there is one.
    var figures: [String: Double]
    /// The name of the check's ``SpeedTarget``, if it was missed.
    var missedSpeedTarget: String?
}

extension CheckResult {
    /// Judges an outcome. A missed speed target fails the check, unless the machine was busy and speed is not enforced.
    /// - Parameter otherProgramsShare: The fraction of the CPU time that other programs used during the check, if it is known.
    init(of check: any Check, outcome: CheckOutcome, otherProgramsShare: Double?, enforcesSpeed: Bool) {
        self.init(check: check.letter, name: check.name, passed: outcome.passed, detail: outcome.detail, figures: outcome.figures)
        figures["otherProgramsCPUShare"] = otherProgramsShare
        guard let target = outcome.speedTarget, !target.isMet else { return }

        missedSpeedTarget = target.name
        detail += "; missed the speed target (\(target.name))"
        if let otherProgramsShare {
            detail += " while other programs used \(percent(otherProgramsShare)) of the CPU"
        }
        let wasBusy = (otherProgramsShare ?? 0) >= CPUSample.busyShare
        if enforcesSpeed || !wasBusy {
            passed = false
        }
    }
}
