import NIOCore
import NIOPosix
import PeerCache
import Synchronization

/// A cluster of peers in this process, which listen on ephemeral ports of 127.0.0.1.
final class LocalCluster {
    let peers: [BenchPeer]
    let loaderCalls: LoaderCalls
    private let running: [Task<Void, any Error>]
    private let group: MultiThreadedEventLoopGroup

    /// Counts the loader calls on all peers.
    final class LoaderCalls: Sendable {
        private let count = Atomic<Int>(0)

        func add() {
            count.add(1, ordering: .relaxed)
        }

        var total: Int { count.load(ordering: .relaxed) }
    }

    /// Starts the peers and waits until they have formed one cluster and are all ready.
    init(peers count: Int, loops: Int, _ settings: BenchPeer.Settings, loader: BenchPeer.Loader? = nil) async throws {
        let calls = LoaderCalls()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: loops)
        let counted: BenchPeer.Loader? = loader.map { loader in
            { @Sendable key in
                calls.add()
                return try await loader(key)
            }
        }
        var peers: [BenchPeer] = []
        var running: [Task<Void, any Error>] = []
        var settings = settings
        for _ in 0..<count {
            let member = try BenchPeer(settings, on: group, loader: counted)
            peers.append(member)
            running.append(Task { [peer = member.peer] in try await peer.run() })
            try await waitUntil("a peer listens") { member.peer.address != nil }
            if settings.seeds.isEmpty {
                settings.seeds = member.peer.address.map { [$0] } ?? []
            }
        }
        self.peers = peers
        self.running = running
        self.group = group
        loaderCalls = calls
        do {
            try await waitUntil("\(count) peers become one cluster") {
                peers.allSatisfy { $0.peer.snapshot().memberCount == count && $0.peer.readiness.isReady }
                    && Set(peers.map { $0.peer.snapshot().placementDigest }).count == 1
            }
        } catch {
            await stop()
            throw error
        }
    }

    func stop() async {
        for task in running {
            task.cancel()
        }
        for task in running {
            _ = try? await task.value
        }
        try? await group.shutdownGracefully()
    }
}
