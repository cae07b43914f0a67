package import NIOCore

/// What a server answers to the commands that the tier sends: none has a list for an answer.
package enum RedisReply: Sendable, Hashable {
    case status(String)
    /// Its first word is the code.
    case error(String)
    case integer(Int64)
    case bytes([UInt8])
    case null
}

/// What a server sent is not the protocol, or longer than anything that was asked for: the connection ends.
package struct RedisProtocolError: Error, Hashable, CustomStringConvertible {
    package let description: String
}

/// Splits what a server sends into replies. Takes nothing of one that has not arrived completely.
package struct RedisReplyParser: Sendable {
    private static let lineBytesMax = 64 << 10
    private let bytesMax: Int

    /// - Parameter bytesMax: the longest string.
    package init(bytesMax: Int) { self.bytesMax = bytesMax }

    /// The next reply; nil: more has to arrive.
    package func next(_ input: inout ByteBuffer) throws(RedisProtocolError) -> RedisReply? {
        var rest = input
        guard let line = try line(&rest) else { return nil }
        let text = line.dropFirst(), reply: RedisReply
        switch line.first {
        case UInt8(ascii: "+"): reply = .status(String(decoding: text, as: UTF8.self))
        case UInt8(ascii: "-"): reply = .error(String(decoding: text, as: UTF8.self))
        case UInt8(ascii: ":"): reply = .integer(try number(text))
        case UInt8(ascii: "_"): reply = .null
        case UInt8(ascii: "$"):
            let count = try number(text)
            if count == -1 {
                reply = .null
                break
            }
            guard 0...Int64(bytesMax) ~= count else {
                throw RedisProtocolError(description: "the server sent a string of \(count) bytes; up to \(bytesMax) were expected")
            }
            guard rest.readableBytes >= Int(count) + 2 else { return nil }
            reply = .bytes(rest.readBytes(length: Int(count)) ?? [])
            guard rest.readInteger(as: UInt16.self) == 0x0D0A else {
                throw RedisProtocolError(description: "a string of \(count) bytes does not end behind them")
            }
        default:
            throw RedisProtocolError(description: "it does not speak the protocol of Redis")
        }
        input = rest
        return reply
    }

    /// Without its end.
    private func line(_ input: inout ByteBuffer) throws(RedisProtocolError) -> ByteBufferView? {
        guard let end = input.readableBytesView.prefix(Self.lineBytesMax).firstIndex(of: 0x0A) else {
            guard input.readableBytes < Self.lineBytesMax else {
                throw RedisProtocolError(description: "the server sent a line without an end")
            }
            return nil
        }
        let count = end - input.readerIndex
        guard count >= 2, let line = input.readSlice(length: count - 1), input.readInteger(as: UInt16.self) == 0x0D0A else {
            throw RedisProtocolError(description: "it does not speak the protocol of Redis")
        }
        return line.readableBytesView
    }

    private func number(_ text: ByteBufferView) throws(RedisProtocolError) -> Int64 {
        guard text.count <= 20, let number = Int64(String(decoding: text, as: UTF8.self)) else {
            throw RedisProtocolError(description: "the server sent a number that is none")
        }
        return number
    }
}

/// Commands as they are sent.
package struct RedisCommands: Sendable {
    package private(set) var buffer = ByteBuffer()
    /// Commands, and so replies.
    package private(set) var count = 0

    package init() {}

    package mutating func append(_ arguments: [UInt8]...) { append(arguments) }

    package mutating func append(_ arguments: [[UInt8]]) {
        buffer.reserveCapacity(minimumWritableBytes: arguments.reduce(16) { $0 + $1.count + 16 })
        buffer.writeString("*\(arguments.count)\r\n")
        for argument in arguments {
            buffer.writeString("$\(argument.count)\r\n")
            buffer.writeBytes(argument)
            buffer.writeStaticString("\r\n")
        }
        count += 1
    }

    package mutating func append(_ words: String...) { append(words.map { Array($0.utf8) }) }
}
