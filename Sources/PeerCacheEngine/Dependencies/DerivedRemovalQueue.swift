/// Groups the changes to one input cache into batches, so that concurrent writers share the requests that remove derived values.
struct DerivedRemovalQueue {
    final class Batch: Sendable {
        let hasEnded = Atomic(false)
        let signal = ChangeSignal()
    }

    /// A larger batch removes all values that were derived from the cache.
    static let tagsMax = 65_536
    /// How long a batch collects changes while several writers are active. A single writer never waits.
    static let collectionTime = Duration.milliseconds(4)

    /// The batch that has not started yet, with its tags and the number of changes that they stand for.
    var next: Batch?
    var tags: [HashedTag] = []
    var changeCount = 0
    var isRunning = false
}
