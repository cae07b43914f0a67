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

extension Reply {
    /// The size limit for a reply. Without it, a short command could request a large value thousands of times and need a huge buffer.
    static let bytesMax = 64 << 20
    static let tooLong = Reply.error("ERR the reply would exceed \(bytesMax) bytes. Request less data at a time")
    /// The size that ``byteCount`` adds for each element of a collection.
    private static let elementOverheadBytes = 16

    /// This reply, or an error if it exceeds ``bytesMax``.
    var limited: Reply { byteCount > Self.bytesMax ? .tooLong : self }

    /// The approximate size of the reply's payload.
    var byteCount: Int {
        switch self {
        case .bytes(let bytes):
            bytes.readableBytes
        case .status(let text), .error(let text), .text(let text), .decimal(let text):
            text.utf8.count
        case .integer, .null, .nullList:
            0
        case .list(let items), .set(let items), .map(let items), .pairs(let items):
            items.reduce(0) { $0 + Self.elementOverheadBytes + $1.byteCount }
        }
    }
}
