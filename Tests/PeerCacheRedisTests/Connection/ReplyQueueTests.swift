import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests the ordering of replies and the detection of conflicts between one client's commands.
@Suite(.parallel) struct ReplyQueueTests {
    private func drain(_ queue: inout ReplyQueue) -> [Reply] {
        var replies: [Reply] = []
        while let (reply, _) = queue.next() {
            replies.append(reply)
        }
        return replies
    }

    @Test func repliesAreReturnedInCommandOrder() {
        var queue = ReplyQueue()
        let first = queue.start(.init(keys: [1], isWrite: true), .two)
        let second = queue.start(.init(keys: [2]), .two)
        queue.add(.integer(3), .two)
        queue.finish(second, .integer(2))
        #expect(drain(&queue) == [])
        queue.finish(first, .integer(1))
        #expect(drain(&queue) == [.integer(1), .integer(2), .integer(3)])
        #expect(queue.isEmpty)
        #expect(queue.waitingBytes == 0)
    }

    @Test func conflictingCommandsCannotStart() {
        var queue = ReplyQueue()
        let read = queue.start(.init(keys: [1]), .two)
        #expect(queue.mayStart(.init(keys: [1])))
        #expect(!queue.mayStart(.init(keys: [2, 1], isWrite: true)))
        #expect(!queue.mayStart(.all))
        let other = queue.start(.init(keys: [1, 1]), .two)
        queue.finish(read, .null)
        #expect(!queue.mayStart(.init(keys: [1], isWrite: true)))
        queue.finish(other, .null)
        #expect(queue.mayStart(.init(keys: [1], isWrite: true)))
        let all = queue.start(.all, .two)
        #expect(!queue.mayStart(.init(keys: [3])))
        #expect(queue.mayStart(.nothing))
        queue.finish(all, .null)
        #expect(queue.mayStart(.all))
    }

    @Test func sequenceNumbersStayValidAsRepliesAreDrained() {
        var queue = ReplyQueue()
        var open: [Int] = []
        var received = 0
        for number in 0..<1000 {
            open.append(queue.start(.nothing, .two))
            guard number % 3 == 2 else { continue }
            for index in [1, 0] {
                queue.finish(open[index], .integer(Int64(open[index])))
            }
            open.removeFirst(2)
            for reply in drain(&queue) {
                #expect(reply == .integer(Int64(received)))
                received += 1
            }
        }
        #expect(received > 600)
    }
}
