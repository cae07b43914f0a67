import NIOCore
import NIOPosix
import PeerCache
import PeerCacheTesting
import Testing
import PeerCacheTestTraits

@Suite(.realTime) struct TaskExecutorTests {
    /// The task returns to the event loop after a call that suspends. A loader may block, so it must not run on the event loop.
    @Test func tasksRunOnTheEventLoopsOfThePeer() async throws {
        let eventLoops = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let peer = try CachePeer.alone { $0.eventLoopGroup = eventLoops }
        let cache = peer.cache("c", key: Int.self, value: Bool.self) { _ in MultiThreadedEventLoopGroup.currentEventLoop == nil }
        try await withTaskExecutorPreference(peer.taskExecutor) {
            #expect(MultiThreadedEventLoopGroup.currentEventLoop === eventLoops.next())
            let loaderRanOffEventLoop = try await cache.get(1)
            #expect(loaderRanOffEventLoop == true)
            #expect(MultiThreadedEventLoopGroup.currentEventLoop === eventLoops.next())
        }
        try await eventLoops.shutdownGracefully()
    }
}
