package import NIOCore

/// A batch of commands, encoded for sending.
package struct RedisCommands: Sendable {
    package private(set) var buffer = ByteBuffer()
    /// The number of commands, which is also the number of replies to expect.
    package private(set) var count = 0

    package init() {}

    package mutating func append(_ arguments: [UInt8]...) {
        append(arguments)
    }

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

    package mutating func append(_ words: String...) {
        append(words.map { Array($0.utf8) })
    }
}
