/// Counts the unfinished writes in the two buffers of a ``ReplicationProgress``. Writers on different threads share no lock.
///
/// Each thread counts in its own stripe. A write may end on another thread, so beginnings and ends are counted separately.
struct UnfinishedWrites: Sendable, ~Copyable {
    private enum Buffer: Int, CaseIterable {
        case first
        case second
    }

    private let begun = StripedCounters<Buffer>()
    private let ended = StripedCounters<Buffer>()
    private let current = Atomic(0)

    /// Counts a write in the current buffer, and returns that buffer's index.
    func begin() -> Int {
        while true {
            let buffer = current.load(ordering: .relaxed)
            begun.storage.add(at: buffer, 1)
            // This pairs with the first fence in `contains`. Either that call counts this write, or this thread sees the switch.
            atomicMemoryFence(ordering: .sequentiallyConsistent)
            if current.load(ordering: .acquiring) == buffer {
                return buffer
            }
            end(in: buffer)
        }
    }

    func end(in buffer: Int) {
        atomicMemoryFence(ordering: .releasing)
        ended.storage.add(at: buffer, 1)
    }

    /// Makes a buffer the current one.
    func directNewWrites(to buffer: Int) {
        current.store(buffer, ordering: .releasing)
    }

    /// Whether the buffer has an unfinished write. For the buffer that is not current, `false` is final.
    func contains(in buffer: Int) -> Bool {
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        // Read the ends first, so that the beginning of each of those writes is counted too.
        let endedCount = ended.storage.value(at: buffer)
        atomicMemoryFence(ordering: .acquiring)
        return begun.storage.value(at: buffer) != endedCount
    }
}
