internal import Synchronization

/// Counts the values of a multi-key read in the ``ClientMemory`` as they arrive. Otherwise, many such reads could each collect large values
/// before any of them has a reply to count.
///
/// ``CacheStore`` treats a value that does not fit as missing, so the replies of a read that `isRefused` must never be sent.
final class ReadCharge: Sendable {
    @TaskLocal static var current: ReadCharge?

    private let memory: ClientMemory
    private let receivedBytes = Atomic(0)
    private let countedBytes = Atomic(0)
    private let refusal = Atomic(false)

    init(to memory: ClientMemory) {
        self.memory = memory
    }

    var isRefused: Bool { refusal.load(ordering: .relaxed) }

    /// Returns whether the read may keep a value of this size. After the first refusal, it may keep none.
    func admit(_ bytes: Int) -> Bool {
        guard !isRefused else { return false }
        let total = receivedBytes.wrappingAdd(bytes, ordering: .relaxed).newValue
        guard bytes > 0, MemoryShare.isLarge(total) else { return true }
        guard memory.addIfFitting(bytes) else {
            refusal.store(true, ordering: .relaxed)
            return false
        }
        countedBytes.wrappingAdd(bytes, ordering: .relaxed)
        return true
    }

    /// Runs the read, and stops counting its values when it ends. Returns nil if it was refused.
    func run(_ read: () async -> [Reply]) async -> [Reply]? {
        let replies = await Self.$current.withValue(self, operation: read)
        let bytes = countedBytes.load(ordering: .relaxed)
        if bytes > 0 {
            memory.release(bytes)
        }
        return isRefused ? nil : replies
    }

    /// Like ``run(_:)``, but also returns nil if the replies do not fit. They can be larger than the values, because keys can repeat.
    func runIfFitting(_ read: () async -> [Reply]) async -> [Reply]? {
        guard let replies = await run(read) else { return nil }
        let replyBytes = replies.reduce(0) { $0 + $1.byteCount }
        guard !MemoryShare.isLarge(replyBytes) || memory.fits(replyBytes) else { return nil }
        return replies
    }
}
