package import NIOCore

/// The answer to a command, before it is known how the client wants it written.
package enum Reply: Sendable, Hashable {
    /// A short text in one line.
    case status(String)
    /// One line; its first word is the code that clients go by.
    case error(String)
    case integer(Int64)
    case bytes(ByteBuffer)
    /// Text for people; in the older protocol no different from ``bytes(_:)``.
    case text(String)
    /// A number that is no whole one; in the older protocol as ``bytes(_:)``.
    case decimal(String)
    case null
    /// No list; in the newer protocol the same as ``null``.
    case noList
    case list([Reply])
    /// In no order; in the older protocol as ``list(_:)``.
    case set([Reply])
    /// Keys and values by turns.
    case map([Reply])
    /// As ``map(_:)``, when a key can come several times: in the newer protocol a list of pairs.
    case pairs([Reply])

    static let ok = Reply.status("OK")
    static let emptyList = Reply.list([])

    static func string(_ text: String) -> Reply { .bytes(ByteBuffer(string: text)) }
    static func value(_ bytes: ByteBuffer?) -> Reply { bytes.map { .bytes($0) } ?? .null }
    static func bool(_ isTrue: Bool) -> Reply { .integer(isTrue ? 1 : 0) }

    /// Whether it says that something went wrong.
    var isError: Bool { if case .error = self { true } else { false } }
}

/// A refusal, in the words that the client gets.
struct CommandError: Error, Hashable {
    /// The first word is the code.
    var text: String

    init(_ text: String) { self.text = text }

    static func wrongCount(_ command: String) -> CommandError {
        CommandError("ERR wrong number of arguments for '\(command.lowercased())' command")
    }

    static let syntax = CommandError("ERR syntax error")
    static let notInteger = CommandError("ERR value is not an integer or out of range")
    static let notDecimal = CommandError("ERR value is not a valid float")
    static let wrongType = CommandError("WRONGTYPE Operation against a key holding the wrong kind of value")
}
