/// How the demo and its shops were compiled. A debug build is much slower, so it gets a lighter load and more time.
struct Build {
    let defaultRate: Int
    let defaultTimeLimitSeconds: Int
    /// Tells the user what the figures are worth.
    let notice: String

    #if DEBUG
    static let current = Build(
        defaultRate: 100,
        defaultTimeLimitSeconds: 600,
        notice: "This is a debug build, so the default load is light. For real figures, run: Examples/run-demo --release"
    )
    #else
    static let current = Build(defaultRate: 3_000, defaultTimeLimitSeconds: 180, notice: "This is a release build.")
    #endif
}
