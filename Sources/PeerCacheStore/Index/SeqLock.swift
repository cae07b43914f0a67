internal import Synchronization

/// The sequence lock of a shard, which lets readers detect concurrent writes without locking. It has its own cache line.
///
/// The sequence number is odd while a writer changes data that readers can reach. A read is valid only if the number is even when the read
/// begins, and unchanged when it ends (Lameter, "Effective Synchronization on Linux/NUMA Systems", 2005).
struct SeqLock: @unchecked Sendable {  // This is only an address, and the memory there is accessed atomically.
    static let bytes = 128
    /// The ``HitFilter`` follows the sequence number, so that a reader needs only one cache line for both.
    private static let hitFilterOffset = 8

    private let address: UnsafeMutableRawPointer

    /// - Parameter address: Points to ``bytes`` zeroed bytes that outlive this value.
    init(_ address: UnsafeMutableRawPointer) {
        self.address = address
    }

    private var sequence: UnsafeMutablePointer<Atomic<UInt64>> { address.assumingMemoryBound(to: Atomic<UInt64>.self) }

    var hitFilter: HitFilter { HitFilter(word: (address + Self.hitFilterOffset).assumingMemoryBound(to: Atomic<UInt32>.self)) }

    /// Calls `body`, which may change data that lock-free readers can see. The caller must hold the shard's lock. Keep `body` short.
    func write(_ body: () -> Void) {
        let number = sequence.pointee.load(ordering: .relaxed)
        sequence.pointee.store(number &+ 1, ordering: .relaxed)
        // If a reader sees any part of the change, this fence ensures that the reader also sees the odd sequence number.
        atomicMemoryFence(ordering: .releasing)
        body()
        sequence.pointee.store(number &+ 2, ordering: .releasing)
    }

    /// Starts a read and returns the sequence number. An odd number means that a change is in progress.
    func beginRead() -> UInt64 {
        sequence.pointee.load(ordering: .acquiring)
    }

    /// Returns whether a number from ``beginRead()`` shows a change in progress.
    static func isWriting(_ number: UInt64) -> Bool {
        !number.isMultiple(of: 2)
    }

    /// Returns whether everything read since ``beginRead()`` is consistent.
    func isUnchanged(since number: UInt64) -> Bool {
        atomicMemoryFence(ordering: .acquiring)
        return sequence.pointee.load(ordering: .relaxed) == number
    }
}
