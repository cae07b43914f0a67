import NIOCore
import PeerCacheCore

@testable import PeerCacheRedis

/// Sends commands to Redis ports, and records them in a ``PortHistory``.
final class HistoryRecorder: Sendable {
    enum Request: Sendable {
        case set(String, version: Int, options: String)
        case mset([String], version: Int)
        case get(String)
        case mget([String])

        var line: String {
            switch self {
            case .set(let key, let version, let options):
                "SET \(key) \(version) \(options)\r\n"
            case .mset(let keys, let version):
                "MSET \(keys.map { "\($0) \(version)" }.joined(separator: " "))\r\n"
            case .get(let key):
                "GET \(key)\r\n"
            case .mget(let keys):
                "MGET \(keys.joined(separator: " "))\r\n"
            }
        }
    }

    /// The cluster is healthy, so no command may fail.
    struct UnexpectedReply: Error {
        let request: Request
        let reply: Reply
    }

    private let lastNumber = Lock(0)
    private let recorded = Lock(PortHistory())

    var history: PortHistory { recorded.withLock { $0 } }

    /// Returns a number above all earlier ones, for use as a time, a version or a connection's ID.
    func nextNumber() -> Int {
        lastNumber.withLock { number in
            number += 1
            return number
        }
    }

    /// Sends the requests as one pipeline, and waits for all replies.
    func send(_ requests: [Request], with client: RespClient) async throws {
        let connection = nextNumber()
        let sendTimes = requests.map { _ in nextNumber() }
        try await client.send(requests.map(\.line).joined())
        for (request, sentAt) in zip(requests, sendTimes) {
            let reply = try await client.reply()
            guard let effect = Self.effect(of: request, reply) else { throw UnexpectedReply(request: request, reply: reply) }
            record(effect, on: connection, sentAt: sentAt)
        }
    }

    /// Records a command that has just been answered.
    func record(_ effect: PortHistory.Effect, on connection: Int, sentAt: Int) {
        let command = PortHistory.Command(connection: connection, sentAt: sentAt, answeredAt: nextNumber(), effect: effect)
        recorded.withLock { $0.commands.append(command) }
    }

    private static func effect(of request: Request, _ reply: Reply) -> PortHistory.Effect? {
        switch request {
        case .set(let key, let version, _):
            return reply == .ok ? .write(version: version, keys: [key]) : nil
        case .mset(let keys, let version):
            return reply == .ok ? .write(version: version, keys: keys) : nil
        case .get(let key):
            return version(in: reply).map { .read([key: $0]) }
        case .mget(let keys):
            guard case .list(let items) = reply else { return nil }
            let versions = items.compactMap(version(in:))
            return versions.count == keys.count ? .read(Dictionary(uniqueKeysWithValues: zip(keys, versions))) : nil
        }
    }

    private static func version(in reply: Reply) -> Int? {
        switch reply {
        case .null:
            0
        case .bytes(let text):
            Int(String(buffer: text))
        default:
            nil
        }
    }
}
