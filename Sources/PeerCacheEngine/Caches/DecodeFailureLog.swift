/// Warns that the values of one cache cannot be decoded. It logs once a minute at most, because every read can fail during a deploy.
package final class DecodeFailureLog: Sendable {
    private static let errorLengthMax = 512

    private let throttle = LogThrottle<SingleTopic>(interval: .seconds(60))

    package init() {}

    /// - Parameter isSecret: Whether to log only the error's type. A decoder's message can quote the value.
    package func warn(of error: any Error, cache name: String, isSecret: Bool, to logger: Logger) {
        guard throttle.admits() else { return }
        let description: String = isSecret ? "\(type(of: error))" : "\(error)"
        logger.warning(
            "Failed to decode a value; deploy the code that reads a format before the code that writes it",
            metadata: [LogKey.cache.rawValue: "\(name)", LogKey.error.rawValue: "\(description.prefix(Self.errorLengthMax))"]
        )
    }
}
