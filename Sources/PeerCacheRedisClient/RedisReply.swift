/// A reply from a Redis server. Arrays are not supported, because none of the tier's commands returns one.
package enum RedisReply: Sendable, Hashable {
    case status(String)
    /// An error message, whose first word is the error code.
    case error(String)
    case integer(Int64)
    case bytes([UInt8])
    case null
}

/// The server sent data that violates the protocol or exceeds the size limit. This error closes the connection.
package struct RedisProtocolError: Error, Hashable, CustomStringConvertible {
    package let description: String
}
