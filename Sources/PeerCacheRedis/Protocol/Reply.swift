package import NIOCore

/// The reply to a command, independent of the protocol version. ``ReplyWriter`` encodes it as RESP2 or RESP3.
package enum Reply: Sendable, Hashable {
    /// A short single-line string.
    case status(String)
    /// A single-line error message. Its first word is the error code, which clients use to identify the error.
    case error(String)
    case integer(Int64)
    case bytes(ByteBuffer)
    /// Human-readable text. RESP2 encodes it like ``bytes(_:)``.
    case text(String)
    /// A floating-point number. RESP2 encodes it like ``bytes(_:)``.
    case decimal(String)
    case null
    /// A null array. RESP3 encodes it like ``null``.
    case nullList
    case list([Reply])
    /// An unordered collection. RESP2 encodes it like ``list(_:)``.
    case set([Reply])
    /// Alternating keys and values.
    case map([Reply])
    /// Like ``map(_:)``, but keys may repeat. RESP3 encodes it as a list of pairs.
    case pairs([Reply])

    static let ok = Reply.status("OK")
    static let emptyList = Reply.list([])

    static func string(_ text: String) -> Reply {
        .bytes(ByteBuffer(string: text))
    }

    static func value(_ bytes: ByteBuffer?) -> Reply {
        guard let bytes else { return .null }
        return .bytes(bytes)
    }

    static func bool(_ isTrue: Bool) -> Reply {
        .integer(isTrue ? 1 : 0)
    }

    var isError: Bool {
        if case .error = self {
            true
        } else {
            false
        }
    }
}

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
