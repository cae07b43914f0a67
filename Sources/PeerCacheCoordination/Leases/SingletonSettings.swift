/// The arguments with which the application created a singleton.
struct SingletonSettings: Equatable, Sendable {
    /// The default is short, because work that ends only when it is cancelled delays every shutdown by this long.
    static let defaultShutdownTimeout = Duration.seconds(2)
    static let shutdownTimeoutMax = Duration.seconds(3600)

    let shutdownTimeout: Duration
}
