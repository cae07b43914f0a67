/// An error for an invalid security setting. The message names the setting and its allowed range, but never contains the secret.
package struct SecurityConfigurationError: Error, Sendable, Hashable, CustomStringConvertible {
    package var message: String

    package var description: String { message }
}
