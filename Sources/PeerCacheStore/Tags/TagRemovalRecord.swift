package import PeerCacheCore

/// Records that a tag was removed. The removal applies to all values with this tag that were stamped at or before `clock`.
package struct TagRemovalRecord: Hashable, Sendable {
    package var tag: HashedTag
    package var clock: ClockReading

    package init(tag: HashedTag, clock: ClockReading) {
        self.tag = tag
        self.clock = clock
    }
}
