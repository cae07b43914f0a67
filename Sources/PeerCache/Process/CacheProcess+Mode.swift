extension CacheProcess {
    /// What a process does, which decides how its peer takes part in the cluster.
    public enum Mode: Sendable, Hashable {
        /// The peer has the configured role, which is normally that of a member, and the added services run.
        case server
        /// A short-lived program, such as a migration. The peer is an observer, so it can read and invalidate the servers' caches. It
        /// stores no values, opens no port and runs no service. If you set the peer's `role`, that role applies instead.
        ///
        /// If the process exits with invalidations that it could not deliver, it prints an error, and its exit status is 1.
        case command
        /// The peer shares nothing, uses no network and runs no service. It is usable without a start, and stops immediately.
        case test

        /// Returns ``test`` in the test runners of SwiftPM and Xcode. Otherwise, returns ``command`` if the first argument after the
        /// program's name is neither an option nor `serverCommand`, or if the arguments ask for help or the version. Returns ``server`` in
        /// all other cases.
        /// - Parameters:
        ///   - arguments: The program's name and arguments. Pass them only if the program has subcommands.
        ///   - serverCommand: The subcommand that runs the server.
        public static func detect(arguments: [String] = [], serverCommand: String = "serve") -> Mode {
            Mode(executable: Executable.currentPath, arguments: arguments, serverCommand: serverCommand)
        }

        init(executable: String, arguments: [String], serverCommand: String) {
            let command = arguments.dropFirst().first ?? serverCommand
            if Executable.isTestRunner(executable) {
                self = .test
            } else if Self.asksForHelp(arguments) {
                self = .command
            } else if command == serverCommand || command.hasPrefix("-") {
                self = .server
            } else {
                self = .command
            }
        }

        private static func asksForHelp(_ arguments: [String]) -> Bool {
            // If a value follows them, these options mean something else, as in `-h 0.0.0.0`.
            arguments.contains("--help") || arguments.last == "-h" || arguments.last == "--version"
        }

        /// Resets the settings that are meant for a server.
        func restrict(_ configuration: inout CachePeerConfiguration, arguments: [String]) {
            guard self != .server else { return }
            if Self.asksForHelp(arguments) {
                // Vapor starts the process even to print its help, which must work without variables.
                configuration.buildWithoutSettings = nil
            }
            configuration.runsServices = false
            configuration.admin = nil
            if self == .test {
                Self.isolate(&configuration)
            } else if configuration.role == .observer {
                // No peer sends requests to an observer.
                configuration.leaveGrace = .zero
            }
        }

        /// Removes every way to reach other processes. A test could otherwise read a development server's values from the tier.
        private static func isolate(_ configuration: inout CachePeerConfiguration) {
            let defaults = CachePeerConfiguration(cluster: configuration.cluster)
            configuration.role = defaults.role
            configuration.bind = defaults.bind
            configuration.advertise = defaults.advertise
            configuration.discovery = defaults.discovery
            configuration.security = defaults.security
            // A cache with `tier: true` needs some tier.
            configuration.tier = configuration.tier.map { _ in .store(MemoryTierStore()) }
            configuration.otherRegions = defaults.otherRegions
            configuration.minimumPeers = defaults.minimumPeers
        }
    }
}
