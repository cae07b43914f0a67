/// A problem with one setting, in the parts from which an error message is built.
///
/// The library's message begins with the name of the Swift property. `peercache-node` builds its own message from the same parts, and
/// begins it with the command-line option instead.
package struct SettingProblem: Sendable, Hashable {
    /// The name of the Swift property, such as `bind.host`.
    package let property: String
    /// The rest of the message, including the space or colon that follows the property's name.
    package let text: String
    /// The rest of the message for an operator, who cannot follow advice that is written in Swift.
    package let commandLineText: String
    /// The path of the file that the problem concerns, if the property lists several files.
    package let path: String?

    /// - Parameter commandLineText: The wording for operators, or nil if `text` suits them too.
    package init(property: String, text: String, commandLineText: String? = nil, path: String? = nil) {
        self.property = property
        self.text = text
        self.commandLineText = commandLineText ?? text
        self.path = path
    }

    /// Describes an invalid value in the form "property is value; advice".
    /// - Parameter commandLineAdvice: The advice for operators, or nil if `advice` suits them too.
    package init(property: String, value: Any, advice: String, commandLineAdvice: String? = nil) {
        self.init(property: property, text: " is \(value); \(advice)", commandLineText: " is \(value); \(commandLineAdvice ?? advice)")
    }

    /// The message for users of the library.
    package var message: String { property + text }
}
