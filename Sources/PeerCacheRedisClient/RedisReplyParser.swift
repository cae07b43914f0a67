package import NIOCore

/// Splits a server's byte stream into replies. It consumes no input until a reply is complete.
package struct RedisReplyParser: Sendable {
    private static let lineBytesMax = 64 << 10
    private let bytesMax: Int

    /// - Parameter bytesMax: The maximum length of a bulk string.
    package init(bytesMax: Int) {
        self.bytesMax = bytesMax
    }

    /// Returns the next reply, or `nil` if more input is needed.
    package func next(_ input: inout ByteBuffer) throws(RedisProtocolError) -> RedisReply? {
        var rest = input
        guard let line = try line(&rest) else { return nil }
        let text = line.dropFirst()
        let reply: RedisReply
        switch line.first {
        case UInt8(ascii: "+"):
            reply = .status(String(decoding: text, as: UTF8.self))
        case UInt8(ascii: "-"):
            reply = .error(String(decoding: text, as: UTF8.self))
        case UInt8(ascii: ":"):
            reply = .integer(try number(text))
        case UInt8(ascii: "_"):
            reply = .null
        case UInt8(ascii: "$"):
            let count = try number(text)
            if count == -1 {
                reply = .null
                break
            }
            guard 0...Int64(bytesMax) ~= count else {
                throw RedisProtocolError(description: "the server sent a string of \(count) bytes; the limit is \(bytesMax)")
            }
            guard rest.readableBytes >= Int(count) + 2 else { return nil }
            reply = .bytes(rest.readBytes(length: Int(count)) ?? [])
            guard rest.readInteger(as: UInt16.self) == 0x0D0A else {
                throw RedisProtocolError(description: "the server sent a string of \(count) bytes that is not terminated by CRLF")
            }
        default:
            throw RedisProtocolError(description: "the server does not speak the Redis protocol")
        }
        input = rest
        return reply
    }

    /// Reads a line and strips its CRLF, or returns `nil` if the line is incomplete.
    private func line(_ input: inout ByteBuffer) throws(RedisProtocolError) -> ByteBufferView? {
        guard let end = input.readableBytesView.prefix(Self.lineBytesMax).firstIndex(of: 0x0A) else {
            guard input.readableBytes < Self.lineBytesMax else {
                throw RedisProtocolError(description: "the server sent an unterminated line")
            }
            return nil
        }
        let count = end - input.readerIndex
        guard count >= 2, let line = input.readSlice(length: count - 1), input.readInteger(as: UInt16.self) == 0x0D0A else {
            throw RedisProtocolError(description: "the server does not speak the Redis protocol")
        }
        return line.readableBytesView
    }

    private func number(_ text: ByteBufferView) throws(RedisProtocolError) -> Int64 {
        guard text.count <= 20, let number = Int64(String(decoding: text, as: UTF8.self)) else {
            throw RedisProtocolError(description: "the server sent an invalid integer")
        }
        return number
    }
}
