package import NIOCore

/// An error for input that violates the protocol. Nothing after such input can be parsed, so the connection is closed.
package struct ProtocolError: Error, Hashable {
    package let reason: String
}

/// An incremental parser that splits a client's input into commands. A command is either an array of bulk strings or an inline command. The
/// parser never buffers more than the limits allow. It skips an oversized argument or command, and then reports it.
package struct RespParser: Sendable {
    package struct Limits: Sendable {
        /// The maximum number of arguments in a command, including its name.
        package var argumentsMax = 65_536
        package var argumentBytesMax = 8 << 20
        /// The maximum total size of a command's arguments, including their length prefixes.
        package var commandBytesMax = 32 << 20
        /// Whether exceeding a limit closes the connection. This is set for unauthenticated clients.
        package var disconnectsOnViolation = false

        package init() {}

        /// The limits for unauthenticated clients, which leave just enough room for `AUTH` and `HELLO`.
        static var unauthenticated: Limits {
            var limits = Limits()
            limits.argumentsMax = 10
            limits.argumentBytesMax = 16 << 10
            limits.commandBytesMax = 64 << 10
            limits.disconnectsOnViolation = true
            return limits
        }
    }

    private enum State: Sendable {
        case start
        /// The parser expects the length prefix of an argument.
        case length
        case argument(count: Int)
        case skipped(left: Int)
    }

    /// The size of the largest bulk string that a client may send. Redis has the same limit.
    static let bulkBytesMax = 512 << 20
    static let lineBytesMax = 64 << 10
    /// The maximum length of a header, which consists of `*` or `$`, a number and CRLF.
    private static let headerBytesMax = 32

    package var limits: Limits
    /// The command that ``next(_:)`` parsed. It is valid until the next call.
    package private(set) var command = Arguments()
    private var state = State.start
    private var argumentsLeft = 0
    private var commandBytes = 0
    /// The number of bytes that have been parsed so far in the current command, counted from the reader index.
    private var position = 0

    package init(limits: Limits = .init()) {
        self.limits = limits
    }

    package var isWithinCommand: Bool {
        if case .start = state {
            false
        } else {
            true
        }
    }

    /// Consumes the next command from the input and stores it in ``command``. Returns false if more input is needed.
    package mutating func next(_ input: inout ByteBuffer) throws(ProtocolError) -> Bool {
        while true {
            switch state {
            case .start:
                command.removeAll()
                position = 0
                commandBytes = 0
                guard let first = input.getInteger(at: input.readerIndex, as: UInt8.self) else { return false }
                guard first == UInt8(ascii: "*") else {
                    guard let line = try line(&input) else { return false }
                    guard let arguments = InlineCommand.split(line) else {
                        throw ProtocolError(reason: "unbalanced quotes in request")
                    }
                    if arguments.isEmpty {
                        continue
                    }
                    command = Arguments(arguments)
                    return true
                }
                guard let count = try number(input, "invalid multibulk length") else { return false }
                if count <= 0 {
                    input.moveReaderIndex(forwardBy: position)
                    continue
                }
                argumentsLeft = count
                if count > limits.argumentsMax {
                    try drop(&input, .tooManyArguments)
                }
                state = .length
            case .length:
                guard argumentsLeft > 0 else {
                    finish(&input)
                    return true
                }
                guard let typeByte = input.getInteger(at: input.readerIndex + position, as: UInt8.self) else { return false }
                guard typeByte == UInt8(ascii: "$") else {
                    let shown = 0x21...0x7E ~= typeByte ? String(UnicodeScalar(typeByte)) : "\\x" + String(typeByte, radix: 16)
                    throw ProtocolError(reason: "expected '$', got '\(shown)'")
                }
                guard let count = try number(input, "invalid bulk length") else { return false }
                guard 0...Self.bulkBytesMax ~= count else {
                    throw ProtocolError(reason: "invalid bulk length")
                }
                argumentsLeft -= 1
                // Discarded arguments count towards the limit too, because the last chunk of a discarded argument stays in the buffer.
                commandBytes += min(count, limits.argumentBytesMax) + 8
                if command.discardReason == nil, commandBytes > limits.commandBytesMax {
                    try drop(&input, .tooLong)
                }
                if command.discardReason != nil {
                    state = .skipped(left: count + 2)
                } else if count > limits.argumentBytesMax {
                    if limits.disconnectsOnViolation {
                        throw ProtocolError(reason: "unauthenticated bulk length")
                    }
                    command.ranges.append(.init(start: -1, count: count))
                    state = .skipped(left: count + 2)
                } else {
                    state = .argument(count: count)
                }
            case .argument(let count):
                guard input.readableBytes - position >= count + 2 else { return false }
                guard input.getInteger(at: input.readerIndex + position + count, as: UInt16.self) == 0x0D0A else {
                    throw ProtocolError(reason: "expected CRLF after a bulk string of \(count) bytes")
                }
                command.ranges.append(.init(start: position, count: count))
                position += count + 2
                state = .length
            case .skipped(let left):
                guard skip(left, &input) else { return false }
                state = .length
            }
        }
    }

    /// Discards the command that is being received. The parser skips the rest of the command and then reports `problem`.
    package mutating func drop(_ input: inout ByteBuffer, _ problem: Arguments.DiscardReason) throws(ProtocolError) {
        if limits.disconnectsOnViolation {
            throw ProtocolError(reason: "unauthenticated multibulk length")
        }
        if case .argument(let count) = state {
            state = .skipped(left: count + 2)
        }
        command.ranges = []
        command.discardReason = problem
        input.moveReaderIndex(forwardBy: position)
        position = 0
    }

    // MARK: Parsing steps

    private mutating func finish(_ input: inout ByteBuffer) {
        if command.discardReason == nil {
            command.bytes = input.getSlice(at: input.readerIndex, length: position) ?? ByteBuffer()
        }
        input.moveReaderIndex(forwardBy: position)
        state = .start
    }

    /// Skips the remaining `left` bytes of a discarded argument. Returns false if its end has not arrived yet.
    private mutating func skip(_ left: Int, _ input: inout ByteBuffer) -> Bool {
        let arrived = input.readableBytes - position
        if arrived > left || command.discardReason != nil {
            // Leave the skipped bytes in the buffer, unused. They never amount to more than one read from the socket.
            position += min(left, arrived)
        } else {
            input.moveWriterIndex(to: input.readerIndex + position)
        }
        if command.discardReason != nil {
            input.moveReaderIndex(forwardBy: position)
            position = 0
        }
        if arrived < left {
            state = .skipped(left: left - arrived)
        }
        return arrived >= left
    }

    /// Parses the number that follows the type byte at `position` and advances past it. Returns nil if the line is incomplete.
    private mutating func number(_ input: ByteBuffer, _ failure: String) throws(ProtocolError) -> Int? {
        enum Found {
            case number(Int, end: Int)
            case incomplete
            case invalid
        }
        let found: Found = input.withUnsafeReadableBytes { bytes in
            var index = position + 1
            var number = 0
            var isNegative = false
            let end = min(bytes.count, position + Self.headerBytesMax)
            let first = index
            while index < end {
                let byte = bytes[index]
                if 0x30...0x39 ~= byte, number < 1 << 40 {
                    number = number * 10 + Int(byte - 0x30)
                } else if byte == UInt8(ascii: "-"), index == first {
                    isNegative = true
                } else if byte == 0x0D, index > first + (isNegative ? 1 : 0) {
                    guard index + 1 < bytes.count else { return .incomplete }
                    return bytes[index + 1] == 0x0A ? .number(isNegative ? -number : number, end: index + 2) : .invalid
                } else {
                    return .invalid
                }
                index += 1
            }
            return end == bytes.count ? .incomplete : .invalid
        }
        switch found {
        case .number(let number, let end) where number < 1 << 31:
            position = end
            return number
        case .incomplete:
            return nil
        case .number, .invalid:
            throw ProtocolError(reason: failure)
        }
    }

    /// Consumes one line from the input and returns it without its terminator. Returns nil if the line is incomplete.
    private func line(_ input: inout ByteBuffer) throws(ProtocolError) -> [UInt8]? {
        let searched = input.readableBytesView.prefix(Self.lineBytesMax + 1)
        guard let end = searched.firstIndex(of: 0x0A) else {
            if searched.count > Self.lineBytesMax {
                throw ProtocolError(reason: "too big inline request")
            }
            return nil
        }
        var line = input.readBytes(length: end - input.readerIndex) ?? []
        input.moveReaderIndex(forwardBy: 1)
        if line.last == 0x0D {
            line.removeLast()
        }
        return line
    }
}
