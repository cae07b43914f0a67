/// Says how long a change waits for a reader that has not acknowledged its invalidation.
package enum ReaderWait: Hashable, Sendable {
    /// The change stops waiting as soon as the reader is slow. That reader may then use its entry until `nearFor` has passed.
    case whileAnswering(nearFor: TimeSpan)
    /// The change also waits for a sick reader, until that reader's read lease has ended.
    case untilLeaseEnds
}
