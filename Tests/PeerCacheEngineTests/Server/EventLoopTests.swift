import Foundation
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheQuorum
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that event loops never wait for the replicator's state machines. The state machines are slow in a large cluster, and an event loop
/// that waited for them could not answer pings.
@Suite(.realTime) struct EventLoopTests {
    @Test(arguments: [RequestKind.slotReport, .seal, .compare, .quorumRead])
    func connectionDoesNotBlockOnStateMachines(because kind: RequestKind) async throws {
        try await withCluster(of: 1) { peers in
            let peer = peers[0]
            try await ScriptedPeer.join(peers[0], weight: 0) { _, connection in
                let madeProgress = await whileStateMachinesAreLocked(peer) { done in
                    send(kind, peer, over: connection) { _ in }
                    send(.readClock, peer, over: connection) {
                        if $0.status != nil {
                            done()
                        }
                    }
                }
                #expect(madeProgress, "\(kind)")
            }
        }
    }

    /// An owner records a replica's missed write on the event loop that tried to replicate the write. Recording the missed write must
    /// therefore not block.
    @Test func recordingMissedWriteDoesNotBlockOnStateMachines() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        let madeProgress = await whileStateMachinesAreLocked(peer) { done in
            Thread.detachNewThread {
                peer.engine.replicator.missed(0, by: PeerID(high: 1, low: 1))
                done()
            }
        }
        #expect(madeProgress)
    }

    @Test func takeoverReportsAndReadinessDoNotWaitForTheVoters() async throws {
        try await withCluster(of: 1) { peers in
            let peer = peers[0]
            try await ScriptedPeer.join(peer, weight: 0) { _, connection in
                // Wait for the placement before taking the voters' lock, because a placement change needs that lock.
                try await eventually("the peer is placed") { peer.cluster.table.routing.reachableMembers.count == 1 }
                let madeProgress = await whileStateMachinesAreLocked(peer, onlyVoters: true) { done in
                    // If each seal request blocked a thread of the cooperative pool, no thread would be left to answer the takeover
                    // request.
                    for _ in 0..<200 {
                        send(.seal, peer, over: connection) { _ in }
                    }
                    send(.slotReport, peer, over: connection) { answer in
                        _ = (peer.readiness, peer.snapshot())
                        if answer.status == .ok {
                            done()
                        }
                    }
                }
                #expect(madeProgress)
            }
        }
    }

    @Test func sealRequestsAreRefusedWhenTheQueueIsFull() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        let sizes = try #require(QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2))
        let isRefused = await whileStateMachinesAreLocked(peer, onlyVoters: true) { done in
            // The first request may already have left the queue to wait for the lock. To be sure that the queue overflows, send two more
            // requests than the queue holds.
            for _ in 0..<VoterDriver.queuedSealsMax + 2 {
                peer.voters.respond(Seal(placement: 0, slots: SlotSet()), sizes, until: .distantFuture) {
                    if $0 == nil {
                        done()
                    }
                }
            }
        }
        #expect(isRefused)
    }

    /// - Returns: Whether `body` called `done` while the locks of the state machines were held.
    private func whileStateMachinesAreLocked(
        _ peer: CachePeer,
        onlyVoters: Bool = false,
        _ body: @escaping @Sendable (_ done: @escaping @Sendable () -> Void) -> Void
    ) async -> Bool {
        await withCheckedContinuation { continuation in
            // Use a dedicated thread, because tasks that wait for the lock may occupy every thread of the cooperative pool.
            Thread.detachNewThread {
                let done = DispatchSemaphore(value: 0)
                func run() -> Bool {
                    body { done.signal() }
                    return done.wait(timeout: .now() + .seconds(10)) == .success
                }
                let isDone = peer.voters.state.withLock { _ in onlyVoters ? run() : peer.engine.replicator.state.withLock { _ in run() } }
                continuation.resume(returning: isDone)
            }
        }
    }

    private func send(
        _ kind: RequestKind,
        _ peer: CachePeer,
        over connection: PeerConnection,
        completion: @escaping @Sendable (Response) -> Void
    ) {
        guard let slot = Slot(index: 0), let sizes = QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2) else { return }
        let digest = peer.cluster.table.routing.digest
        let slots = SlotSet([slot])
        let value =
            switch kind {
            case .slotReport:
                PayloadEncoder.reportRequest(slots)
            case .seal:
                PayloadEncoder.seal(Seal(placement: digest, slots: slots), sizes)
            case .compare:
                PayloadEncoder.compare([BucketSummary(index: BucketIndex(hash: 0), watermark: .zero, digest: BucketDigest())])
            default:
                [UInt8]()
            }
        let now = ClusterClock.monotonicNow
        connection.call(now: now, deadline: now + .seconds(30), completion: completion) { id, frames in
            value.withUnsafeBytes { value in
                var request = WireRequest(kind: kind, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                request.placement = digest
                request.quorumCode = sizes.code
                request.value = value
                frames.append(request)
            }
        }
    }
}
