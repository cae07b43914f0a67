/// Groups the changes to one input cache into batches, so that concurrent writers share the requests that remove derived values.
struct DerivedRemovalQueue {
    /// Lets the writers of a batch wait for its end.
    final class Batch: Sendable {
        let hasEnded = Atomic(false)
        let signal = ChangeSignal()
    }

    /// A batch that has left the queue, with the changes that it has collected.
    struct StartedBatch {
        let batch: Batch
        let tags: [HashedTag]
        let changeCount: Int
    }

    /// A larger batch removes all values that were derived from the cache.
    static let tagsMax = 65_536
    /// How long a batch collects changes while several writers are active. A single writer never waits.
    static let collectionTime = Duration.milliseconds(4)

    /// The batch that has not started yet.
    private(set) var next: Batch?
    /// The tags that the next batch removes.
    private var tags: [HashedTag] = []
    /// The number of changes in the next batch.
    private var changeCount = 0
    /// Whether a task is running the batches.
    var isRunning = false

    /// Adds the tags of one change to the next batch, and returns that batch.
    mutating func add(_ addedTags: [HashedTag], of cache: CacheDescriptor) -> Batch {
        let batch = next ?? Batch()
        next = batch
        changeCount += 1
        tags += addedTags
        if tags.count > Self.tagsMax {
            tags = [.input(cache)]
        }
        return batch
    }

    /// Removes the next batch from the queue. If there is none, the queue stops running.
    mutating func startNext() -> StartedBatch? {
        let taken = exchange(&self, with: DerivedRemovalQueue())
        guard let batch = taken.next else { return nil }
        isRunning = true
        return StartedBatch(batch: batch, tags: taken.tags, changeCount: taken.changeCount)
    }
}
