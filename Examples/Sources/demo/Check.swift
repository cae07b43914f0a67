/// One scenario that the demo runs against the cluster to verify and measure a guarantee.
protocol Check: Sendable {
    var letter: String { get }
    var name: String { get }
    /// Runs the scenario while the background traffic continues. Throwing an error fails the check.
    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome
}

/// The result that a check returns, with a description and measurements.
struct CheckOutcome: Sendable {
    /// Whether the guarantees held that do not depend on the machine's speed. A lost or wrong value always makes this false.
    var passed: Bool
    var speedTarget: SpeedTarget?
    var detail: String
    var figures: [String: Double]
}

/// A limit that a correct cluster can miss if it gets too little CPU time.
struct SpeedTarget: Sendable {
    var name: String
    var isMet: Bool
}

/// The error that a check throws if it cannot set up or complete its scenario.
struct CheckSetupError: Error, CustomStringConvertible {
    var description: String
}
