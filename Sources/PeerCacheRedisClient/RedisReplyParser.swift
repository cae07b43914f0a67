package import NIOCore

/// Splits a server's byte stream into replies. It consumes no input until a reply is complete.
package struct RedisReplyParser: Sendable {
    private static let lineBytesMax = 64 * 1024
    /// The length of `Int64.min` in decimal.
    private static let integerBytesMax = 20
    /// The length that marks a bulk string as null.
    private static let nullLength: Int64 = -1
    /// The carriage return and line feed that end each line, as a big-endian integer.
    private static let crlf: UInt16 = 0x0D0A
    private static let crlfBytes = 2

    private let bytesMax: Int

    /// - Parameter bytesMax: The maximum length of a bulk string.
    package init(bytesMax: Int) {
        self.bytesMax = bytesMax
    }

    /// Returns the next reply, or `nil` if more input is needed.
    package func next(_ input: inout ByteBuffer) throws(RedisProtocolError) -> RedisReply? {
        var rest = input
        guard let line = try readLine(from: &rest) else { return nil }

        let text = line.dropFirst()
        let reply: RedisReply
        switch line.first {
        case UInt8(ascii: "+"):
            reply = .status(String(decoding: text, as: UTF8.self))
        case UInt8(ascii: "-"):
            reply = .error(String(decoding: text, as: UTF8.self))
        case UInt8(ascii: ":"):
            reply = .integer(try integer(text))
        case UInt8(ascii: "_"):
            reply = .null
        case UInt8(ascii: "$"):
            guard let string = try readBulkString(length: try integer(text), from: &rest) else { return nil }
            reply = string
        default:
            throw RedisProtocolError(description: "the server does not speak the Redis protocol")
        }

        input = rest
        return reply
    }

    /// Reads the bytes that follow a bulk string's length, or returns `nil` if they are incomplete.
    private func readBulkString(length: Int64, from input: inout ByteBuffer) throws(RedisProtocolError) -> RedisReply? {
        if length == Self.nullLength {
            return .null
        }
        guard length >= 0, length <= bytesMax else {
            throw RedisProtocolError(description: "the server sent a string of \(length) bytes; the limit is \(bytesMax)")
        }
        guard input.readableBytes >= Int(length) + Self.crlfBytes else { return nil }

        let bytes = input.readBytes(length: Int(length)) ?? []
        let terminator = input.readInteger(as: UInt16.self)
        guard terminator == Self.crlf else {
            throw RedisProtocolError(description: "the server sent a string of \(length) bytes that is not terminated by CRLF")
        }
        return .bytes(bytes)
    }

    /// Reads a line and strips its CRLF, or returns `nil` if the line is incomplete.
    private func readLine(from input: inout ByteBuffer) throws(RedisProtocolError) -> ByteBufferView? {
        let searched = input.readableBytesView.prefix(Self.lineBytesMax)
        guard let lineFeed = searched.firstIndex(of: UInt8(ascii: "\n")) else {
            guard input.readableBytes < Self.lineBytesMax else {
                throw RedisProtocolError(description: "the server sent an unterminated line")
            }
            return nil
        }

        // A line has at least its type byte in front of the carriage return.
        let carriageReturn = lineFeed - 1
        let length = carriageReturn - input.readerIndex
        guard length > 0, let line = input.readSlice(length: length), input.readInteger(as: UInt16.self) == Self.crlf else {
            throw RedisProtocolError(description: "the server does not speak the Redis protocol")
        }
        return line.readableBytesView
    }

    private func integer(_ text: ByteBufferView) throws(RedisProtocolError) -> Int64 {
        guard text.count <= Self.integerBytesMax, let number = Int64(String(decoding: text, as: UTF8.self)) else {
            throw RedisProtocolError(description: "the server sent an invalid integer")
        }
        return number
    }
}
