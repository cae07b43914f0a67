internal import NIOCore
internal import NIOPosix
internal import PeerCacheRedisClient

/// Exposes the tier's Redis client to the benchmarks. All callers share one pipelined connection.
public struct RedisClient: Sendable {
    private let connection: RedisConnection

    /// Connects to a server on the loopback interface.
    public init(port: Int) async throws {
        let address = try RedisAddress("redis://127.0.0.1:\(port)")
        connection = try await RedisConnection.open(address, group: MultiThreadedEventLoopGroup.singleton, bytesMax: 1 << 20)
    }

    /// Reads several keys in one round trip.
    public func get(_ keys: [String]) async throws -> [[UInt8]?] {
        var commands = RedisCommands()
        for key in keys {
            commands.append("GET", key)
        }
        return try await connection.send(commands).map {
            if case .bytes(let bytes) = $0 {
                bytes
            } else {
                nil
            }
        }
    }

    /// Stores a value that expires after `seconds`.
    public func set(_ key: String, _ value: [UInt8], seconds: Int) async throws {
        var commands = RedisCommands()
        commands.append(Array("SETEX".utf8), Array(key.utf8), Array("\(seconds)".utf8), value)
        _ = try await connection.send(commands)
    }

    /// Removes a key.
    public func remove(_ key: String) async throws {
        var commands = RedisCommands()
        commands.append("DEL", key)
        _ = try await connection.send(commands)
    }
}
