package import PeerCacheCore

/// An error for an invalid security setting. The message names the setting and its allowed range, but never contains the secret.
package struct SecurityConfigurationError: Error, Sendable, Hashable, CustomStringConvertible {
    package var message: String
    /// The parts of the message, if the error is about the TLS settings.
    package var settingProblem: SettingProblem?

    package var description: String { message }
}

extension SecurityConfigurationError {
    /// Creates an error about the TLS settings. The parameters are those of `SettingProblem`.
    init(tlsProblem text: String, commandLineText: String? = nil, path: String? = nil) {
        let problem = SettingProblem(property: "security", text: ": \(text)", commandLineText: ": \(commandLineText ?? text)", path: path)
        self.init(message: problem.message, settingProblem: problem)
    }
}
