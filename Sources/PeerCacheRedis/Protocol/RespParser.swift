package import NIOCore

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
        /// The parser expects the bytes of an argument, followed by CRLF.
        case argument(count: Int)
        /// The parser is discarding an argument. `left` bytes of it, including CRLF, have yet to be skipped.
        case skipped(left: Int)
    }

    /// The result of parsing the header of an array or a bulk string.
    private enum Header {
        case number(Int, end: Int)
        case incomplete
        case invalid
    }

    /// The size of the largest bulk string that a client may send. Redis has the same limit.
    static let bulkBytesMax = 512 << 20
    /// The maximum length of an inline command.
    static let lineBytesMax = 64 << 10
    /// The maximum length of a header, which consists of `*` or `$`, a number and CRLF.
    private static let headerBytesMax = 32
    /// The exclusive upper bound for the number in a header.
    private static let headerNumberEnd = 1 << 31
    /// A header is invalid if more digits follow this magnitude. The check prevents an overflow.
    private static let headerMagnitudeEnd = 1 << 40
    /// The approximate size of an argument's header and terminator, which counts towards the command's size.
    private static let argumentOverheadBytes = 8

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

                if first == RespType.array {
                    guard let count = try readHeader(input, orFail: "invalid multibulk length") else { return false }
                    try beginCommand(argumentCount: count, &input)
                } else {
                    guard let words = try readInlineCommand(&input) else { return false }
                    if !words.isEmpty {
                        command = Arguments(words)
                        return true
                    }
                }

            case .length:
                guard argumentsLeft > 0 else {
                    finish(&input)
                    return true
                }
                guard let count = try readArgumentLength(input) else { return false }
                try beginArgument(byteCount: count, &input)

            case .argument(let count):
                guard input.readableBytes - position >= count + ASCII.crlfBytes else { return false }
                try finishArgument(byteCount: count, input)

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
            state = .skipped(left: count + ASCII.crlfBytes)
        }
        command.ranges = []
        command.discardReason = problem
        input.moveReaderIndex(forwardBy: position)
        position = 0
    }

    /// Frees the bytes of the parsed command, which would otherwise stay until the next call of ``next(_:)``.
    mutating func releaseCommand() {
        command.removeAll()
    }

    // MARK: Parsing steps

    /// Consumes one line and splits it into words. Returns nil if the line is incomplete.
    private func readInlineCommand(_ input: inout ByteBuffer) throws(ProtocolError) -> [[UInt8]]? {
        guard let line = try readLine(&input) else { return nil }
        guard let words = InlineCommand.split(line) else {
            throw ProtocolError(reason: "unbalanced quotes in request")
        }
        return words
    }

    private mutating func beginCommand(argumentCount: Int, _ input: inout ByteBuffer) throws(ProtocolError) {
        guard argumentCount > 0 else {
            // An empty array is ignored.
            input.moveReaderIndex(forwardBy: position)
            return
        }

        argumentsLeft = argumentCount
        if argumentCount > limits.argumentsMax {
            try drop(&input, .tooManyArguments)
        }
        state = .length
    }

    /// Parses the header of a bulk string. Returns nil if the header is incomplete.
    private mutating func readArgumentLength(_ input: ByteBuffer) throws(ProtocolError) -> Int? {
        guard let typeByte = input.getInteger(at: input.readerIndex + position, as: UInt8.self) else { return nil }
        guard typeByte == RespType.bulkString else {
            let shown = ASCII.isVisible(typeByte) ? String(UnicodeScalar(typeByte)) : "\\x" + String(typeByte, radix: 16)
            throw ProtocolError(reason: "expected '$', got '\(shown)'")
        }

        guard let count = try readHeader(input, orFail: "invalid bulk length") else { return nil }
        guard 0...Self.bulkBytesMax ~= count else {
            throw ProtocolError(reason: "invalid bulk length")
        }
        return count
    }

    /// Decides whether to keep or to skip the argument whose header has just been parsed.
    private mutating func beginArgument(byteCount: Int, _ input: inout ByteBuffer) throws(ProtocolError) {
        argumentsLeft -= 1
        // Discarded arguments count towards the limit too, because the last chunk of a discarded argument stays in the buffer.
        commandBytes += min(byteCount, limits.argumentBytesMax) + Self.argumentOverheadBytes
        if command.discardReason == nil, commandBytes > limits.commandBytesMax {
            try drop(&input, .tooLong)
        }

        if command.discardReason != nil {
            state = .skipped(left: byteCount + ASCII.crlfBytes)
        } else if byteCount > limits.argumentBytesMax {
            if limits.disconnectsOnViolation {
                throw ProtocolError(reason: "unauthenticated bulk length")
            }
            command.ranges.append(.discarded(count: byteCount))
            state = .skipped(left: byteCount + ASCII.crlfBytes)
        } else {
            state = .argument(count: byteCount)
        }
    }

    private mutating func finishArgument(byteCount: Int, _ input: ByteBuffer) throws(ProtocolError) {
        let terminator = input.getInteger(at: input.readerIndex + position + byteCount, as: UInt16.self)
        guard terminator == ASCII.crlf else {
            throw ProtocolError(reason: "expected CRLF after a bulk string of \(byteCount) bytes")
        }
        command.ranges.append(Arguments.ByteRange(start: position, count: byteCount))
        position += byteCount + ASCII.crlfBytes
        state = .length
    }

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
            // All bytes after `position` belong to the discarded argument. Cut them off, but keep the earlier arguments.
            input.moveWriterIndex(to: input.readerIndex + position)
        }
        // If the whole command is discarded, nothing that has been parsed so far is needed.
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
    private mutating func readHeader(_ input: ByteBuffer, orFail failure: String) throws(ProtocolError) -> Int? {
        let header = input.withUnsafeReadableBytes { Self.parseHeader(in: $0, at: position) }
        switch header {
        case .number(let number, let end) where number < Self.headerNumberEnd:
            position = end
            return number
        case .incomplete:
            return nil
        case .number, .invalid:
            throw ProtocolError(reason: failure)
        }
    }

    private static func parseHeader(in bytes: UnsafeRawBufferPointer, at start: Int) -> Header {
        let end = min(bytes.count, start + headerBytesMax)
        var index = start + 1

        let isNegative = index < end && bytes[index] == ASCII.minus
        if isNegative {
            index += 1
        }

        let firstDigit = index
        var magnitude = 0
        while index < end, ASCII.isDigit(bytes[index]) {
            guard magnitude < headerMagnitudeEnd else { return .invalid }
            magnitude = magnitude * 10 + Int(bytes[index] - ASCII.zero)
            index += 1
        }
        guard index < end else {
            return end == bytes.count ? .incomplete : .invalid
        }

        guard index > firstDigit, bytes[index] == ASCII.carriageReturn else { return .invalid }
        guard index + 1 < bytes.count else { return .incomplete }
        guard bytes[index + 1] == ASCII.lineFeed else { return .invalid }
        return .number(isNegative ? -magnitude : magnitude, end: index + ASCII.crlfBytes)
    }

    /// Consumes one line from the input and returns it without its terminator. Returns nil if the line is incomplete.
    private func readLine(_ input: inout ByteBuffer) throws(ProtocolError) -> [UInt8]? {
        let searched = input.readableBytesView.prefix(Self.lineBytesMax + 1)
        guard let end = searched.firstIndex(of: ASCII.lineFeed) else {
            if searched.count > Self.lineBytesMax {
                throw ProtocolError(reason: "too big inline request")
            }
            return nil
        }
        var line = input.readBytes(length: end - input.readerIndex) ?? []
        input.moveReaderIndex(forwardBy: 1)
        if line.last == ASCII.carriageReturn {
            line.removeLast()
        }
        return line
    }
}
