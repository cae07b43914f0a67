/// A load's result that was made from the key's old value, and not from the data source.
///
/// Under the lease's stamp, it would escape a tag removal or a `removeAll()` that was stamped before the lease but reaches the owner after
/// it. The owner therefore stores it with the old value's clock. The lease holder asks for that with a reserved tag.
package struct Amendment {
    package let content: Content
    package let stamp: Stamp

    /// Returns the tags that mark a result as an amendment of `old`. If there is no room for the mark, a wildcard replaces the others.
    package static func tags(amending old: FoundValue) -> ValueTags {
        let marked = ValueTags(old.tags.tags + [.amendment])
        return marked == .tooMany ? ValueTags([.wildcard, .amendment]) : marked
    }

    /// Returns `nil` unless `loaded` is marked as an amendment.
    /// - Parameter discardedClock: The clock of the latest removal that the tag log has discarded. The store rejects loaded values up to
    ///   that clock, so the stamp has to exceed it.
    package init?(_ loaded: Content, of old: Stamp, lease: Stamp, discardedClock: @autoclosure () -> ClockReading) {
        guard case .value(let bytes, let ttl, _, let tags) = loaded, tags.tags.contains(.amendment) else { return nil }
        let lastDiscarded = Stamp(clock: discardedClock(), origin: .max)
        stamp = min(lease, max(old, lastDiscarded).successor)

        // A TTL counts from the entry's stamp.
        let age: TimeSpan = lease.time - stamp.time
        let extendedTTL = ttl.map { $0 + age.duration }
        let unmarked = ValueTags(tags.tags.filter { $0 != .amendment })
        content = .value(bytes, ttl: extendedTTL, isFill: true, tags: unmarked)
    }
}
