package import NIOCore

/// A batch of commands, encoded for sending.
package struct RedisCommands: Sendable {
    /// The space to reserve for the length and the line endings of a command or an argument.
    private static let framingBytes = 16

    package private(set) var buffer = ByteBuffer()
    /// The number of commands, which is also the number of replies to expect.
    package private(set) var count = 0

    package init() {}

    package mutating func append(_ arguments: [UInt8]...) {
        append(arguments)
    }

    package mutating func append(_ arguments: [[UInt8]]) {
        let estimatedBytes = arguments.reduce(Self.framingBytes) { $0 + $1.count + Self.framingBytes }
        buffer.reserveCapacity(minimumWritableBytes: estimatedBytes)

        // A command is an array of bulk strings.
        buffer.writeString("*\(arguments.count)\r\n")
        for argument in arguments {
            buffer.writeString("$\(argument.count)\r\n")
            buffer.writeBytes(argument)
            buffer.writeStaticString("\r\n")
        }
        count += 1
    }

    package mutating func append(_ words: String...) {
        append(words.map { Array($0.utf8) })
    }
}
