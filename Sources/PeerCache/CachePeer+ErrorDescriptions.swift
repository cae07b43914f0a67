extension CachePeer {
    /// Turns an error of the application's code into text for the log. The closure does not retain the peer.
    package var describeError: @Sendable (any Error) -> String {
        if let describeError = configuration.describeError {
            return describeError
        }
        // A release build in its checkout can be in development mode too, but may well serve real users.
        if configuration.isInDevelopmentMode, !CachePeerConfiguration.isReleaseBuild {
            return { String(reflecting: $0) }
        }
        return { String(describing: $0) }
    }
}
