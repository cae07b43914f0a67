/// An error that a command throws, and that the client receives as an error reply.
struct CommandError: Error, Hashable {
    /// The maximum length of the client input that an error message repeats.
    static let quotedLengthMax = 128

    /// The message, whose first word is the error code.
    var text: String

    init(_ text: String) {
        self.text = text
    }

    static func wrongCount(_ command: String) -> CommandError {
        CommandError("ERR wrong number of arguments for '\(command.lowercased())' command")
    }

    static let syntax = CommandError("ERR syntax error")
    static let notInteger = CommandError("ERR value is not an integer or out of range")
    static let notDecimal = CommandError("ERR value is not a valid float")
    static let wrongType = CommandError("WRONGTYPE Operation against a key holding the wrong kind of value")
}
