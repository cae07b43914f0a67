import PeerCacheTestTraits
import Testing

@testable import PeerCacheEngine

@Suite(.parallel) struct UnfinishedWritesTests {
    private final class Shared: Sendable {
        let writes = UnfinishedWrites()

        func hasWrites(in buffer: Int) -> Bool {
            writes.contains(in: buffer)
        }
    }

    @Test func writeStaysInTheBufferInWhichItBegan() {
        let shared = Shared()
        let first = shared.writes.begin()
        shared.writes.directNewWrites(to: 1)
        let second = shared.writes.begin()
        #expect([first, second] == [0, 1])
        #expect(shared.hasWrites(in: first))
        shared.writes.end(in: first)
        #expect(!shared.hasWrites(in: first))
        #expect(shared.hasWrites(in: second))
    }

    @Test func writesThatEndOnOtherThreadsDoNotHideAnUnfinishedOne() async {
        let shared = Shared()
        await withTaskGroup(of: Void.self) { group in
            for task in 0..<4 {
                group.addTask {
                    for _ in 0..<500 {
                        let buffer = shared.writes.begin()
                        shared.writes.directNewWrites(to: task % 2)
                        await Task.yield()
                        #expect(shared.hasWrites(in: buffer))
                        shared.writes.end(in: buffer)
                    }
                }
            }
        }
        #expect(!shared.hasWrites(in: 0))
        #expect(!shared.hasWrites(in: 1))
    }
}
