import NIOCore
import PeerCacheTestTraits
import Testing

@testable import PeerCacheRedis

/// Tests the order of one client's replies, and which of its commands form a batch.
@Suite(.parallel) struct CommandQueueTests {
    private let server = RedisServer(databases: (0..<2).map { .init(name: "\($0)", store: MemoryStore(isOwner: false)) }, password: nil)

    /// Queues commands that are separated by commas.
    private func makeQueue(_ commands: String) throws -> CommandQueue {
        var input = ByteBuffer(string: commands.replacing(", ", with: "\r\n") + "\r\n")
        var parser = RespParser(limits: server.limits.parser)
        var session = Session(id: 1, address: "", isAuthenticated: true)
        var queue = CommandQueue()
        while try parser.next(&input) {
            let work = session.interpret(parser.command, server)
            if case .reply(let reply) = work {
                queue.add(reply, .two)
            } else {
                queue.add(work, .two, byteCount: 1)
            }
        }
        return queue
    }

    private func drain(_ queue: inout CommandQueue) -> [Reply] {
        var replies: [Reply] = []
        while let (reply, _) = queue.nextReply() {
            replies.append(reply)
        }
        return replies
    }

    @Test func repliesAreReturnedInCommandOrder() throws {
        var queue = try makeQueue("GET a, PING, GET b")
        #expect(drain(&queue) == [])
        queue.finishFirst(with: .integer(1))
        #expect(drain(&queue) == [.integer(1), .status("PONG")])
        queue.finishFirst(with: .integer(2))
        #expect(drain(&queue) == [.integer(2)])
        #expect(queue.isEmpty)
        #expect(queue.commandBytes == 0)
        #expect(queue.replyBytes == 0)
    }

    @Test(
        arguments: [
            ("GET a, PING, MGET b c, TTL d, SET a 1, GET e", 3),
            ("GET a, SET a 1, GET b", nil),
            ("GET a, SELECT 1, GET a", nil),
            ("SET a 1, GET b, INCR c, HSET d f 1, EXPIRE d 9, GET e", 5),
            ("SET a 1, SET b 1, SET c 1", nil),
            ("SET a 1, SET b 1, SET c 1, MSET d 1 e 1, SET f 1", nil),
            ("SET a 1, SET a 2", 2),
            ("INCR a, EXPIRE a 9", 2),
            ("SET a 1, EXPIRE a 9", nil),
        ] as [(String, Int?)]
    )
    func batchEndsWhereItWouldNotSaveRoundTrips(commands: String, count: Int?) throws {
        #expect(try makeQueue(commands).batch(on: server)?.count == count)
    }

    @Test func unansweredCommandsOfABatchRunOnTheirOwn() throws {
        var queue = try makeQueue("GET a, GET b, GET c, GET d")
        queue.unbatch(2)
        for _ in 0..<2 {
            #expect(queue.batch(on: server) == nil)
            queue.finishFirst(with: .null)
        }
        #expect(queue.batch(on: server)?.count == 2)
    }
}
