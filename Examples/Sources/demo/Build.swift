/// How the demo and its shops were compiled. A debug build is much slower, so it gets a lighter load and more time.
struct Build {
    let defaultRate: Int
    let defaultTimeLimit: Duration
    /// How long the cluster may take to become ready after a change. It lets a shop that was sick get its keys back.
    let settleTimeout: Duration
    /// The pause between requests for a shop's status. Frequent requests would slow down the change that they wait for.
    let pollInterval: Duration
    /// Tells the user what the figures are worth.
    let notice: String

    #if DEBUG
    static let current = Build(
        defaultRate: 100,
        defaultTimeLimit: .seconds(900),
        settleTimeout: .seconds(150),
        pollInterval: .milliseconds(100),
        notice: "This is a debug build, so the default load is light. For real figures, run: Examples/run-demo --release"
    )
    #else
    static let current = Build(
        defaultRate: 3_000,
        defaultTimeLimit: .seconds(180),
        settleTimeout: .seconds(40),
        pollInterval: .milliseconds(5),
        notice: "This is a release build."
    )
    #endif
}
