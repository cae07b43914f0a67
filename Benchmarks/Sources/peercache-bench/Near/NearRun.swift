import ArgumentParser
import PeerCache
import Synchronization

/// A benchmark loop that calls `peek` for one value type. Applications call `peek` with concrete types, so each type has its own copy of
/// the loop instead of sharing a generic one.
protocol NearRun: AnyObject, Sendable {
    var name: String { get }
    func peek(work thread: Int) -> (operations: Int, misses: Int)
    /// Throws unless every read was served from the near cache.
    func check() throws
    func stop() async
}

final class PlainRun: NearRun {
    let name = "plain"
    private let peer: NearPeer<PlainValue>
    private let operations = Atomic<UInt64>(0)

    init(_ peer: NearPeer<PlainValue>) {
        self.peer = peer
    }

    func peek(work thread: Int) -> (operations: Int, misses: Int) {
        let cache = peer.cache
        let keys = peer.keys[thread].all
        return peer.workload.threads[thread].next { numbers in
            var misses = 0
            for number in numbers where cache.peek(keys[Int(number)])?.number != number {
                misses &+= 1
            }
            operations.add(UInt64(numbers.count), ordering: .relaxed)
            return (numbers.count, misses)
        }
    }

    func check() throws {
        try checkNearHits(peer.nearHits, operations.load(ordering: .relaxed))
    }

    func stop() async {
        await peer.stop()
    }
}

final class ObjectRun: NearRun {
    let name = "object"
    private let peer: NearPeer<ObjectValue>
    private let operations = Atomic<UInt64>(0)

    init(_ peer: NearPeer<ObjectValue>) {
        self.peer = peer
    }

    func peek(work thread: Int) -> (operations: Int, misses: Int) {
        let cache = peer.cache
        let keys = peer.keys[thread].all
        return peer.workload.threads[thread].next { numbers in
            var misses = 0
            for number in numbers where cache.peek(keys[Int(number)])?.value.number != number {
                misses &+= 1
            }
            operations.add(UInt64(numbers.count), ordering: .relaxed)
            return (numbers.count, misses)
        }
    }

    func check() throws {
        try checkNearHits(peer.nearHits, operations.load(ordering: .relaxed))
    }

    func stop() async {
        await peer.stop()
    }
}

private func checkNearHits(_ hits: UInt64, _ operations: UInt64) throws {
    guard hits == operations else {
        throw ValidationError("only \(hits) of \(operations) peeks hit the near cache")
    }
}
