package import PeerCacheCore
package import PeerCacheStore

/// Records the events that invalidate many of an owner's values at once: `removeAll`, tag removals, and the loss of slots.
///
/// The owner sends no numbered invalidations for these events, because readers normally learn of them directly, from the caller or from a
/// new placement. A reader can miss that news, though, for example if only its link to the caller is cut. The owner therefore repeats the
/// events in its ``NearConfirmation``. Each event has a *position*, and a reader asks for the events after the last one that it applied.
package struct BulkInvalidationLog: Sendable {
    /// The maximum number of tag removals in the log. When the log is full, it discards the older half.
    package static let tagsMax = 8192

    /// The latest `removeAll` of a cache, which removed the values up to the clock reading `clock`.
    private struct Clear {
        var position: UInt64 = 0
        var clock = ClockReading.zero
    }

    private struct TagRemoval {
        let position: UInt64
        let record: TagRemovalRecord
    }

    /// The events of one cache.
    private struct Cache {
        let name: [UInt8]
        var clear = Clear()
        var tags: [TagRemoval] = []
        /// The position of the latest tag removal that has been discarded.
        var discardedThrough: UInt64 = 0
        /// The highest clock reading of any tag removal.
        var latestTagClock = ClockReading.zero

        /// - Parameters:
        ///   - applied: The position up to which the reader has applied the events.
        ///   - start: The position after which tag removals are listed. It is at least `applied`.
        func removals(after applied: UInt64, listingTagsAfter start: UInt64) -> NearConfirmation.Removals {
            var removals = NearConfirmation.Removals(cache: name)
            if clear.position > applied {
                removals.clearedThrough = clear.clock
            }
            let newestFirst = tags.reversed()
            let new = newestFirst.prefix { $0.position > applied }
            removals.tags = new.prefix { $0.position > start }.map(\.record)
            removals.isIncomplete = discardedThrough > start
            if removals.tags.count < new.count || discardedThrough > applied {
                removals.unlistedThrough = latestTagClock
            }
            return removals
        }
    }

    /// The position of the latest event.
    package private(set) var position: UInt64
    private var caches: [Cache] = []
    /// The number of tag removals in all caches together.
    private var tagCount = 0
    /// For each slot, the position at which the owner last stopped serving it. The array is allocated on first use.
    private var lossPositions: [UInt64] = []
    /// The highest position in `lossPositions`. It saves scanning that array if a reader has seen every loss.
    private var latestLoss: UInt64 = 0

    /// - Parameter position: Must exceed all positions of an earlier process with the same peer ID, so a clock reading is a good choice.
    package init(position: UInt64) {
        self.position = position
    }

    package mutating func recordLoss(of slots: [Slot]) {
        if lossPositions.isEmpty {
            lossPositions = Array(repeating: 0, count: Slot.count)
        }
        position += 1
        latestLoss = position
        for slot in slots {
            lossPositions[slot.index] = position
        }
    }

    package mutating func recordClear(of cache: [UInt8], through clock: ClockReading) {
        let index = index(of: cache)
        position += 1
        let latestClock = max(clock, caches[index].clear.clock)
        caches[index].clear = Clear(position: position, clock: latestClock)
    }

    package mutating func recordRemovals(_ records: [TagRemovalRecord], in cache: [UInt8]) {
        let index = index(of: cache)
        for record in records {
            if tagCount == Self.tagsMax {
                discardTags(through: position - UInt64(Self.tagsMax / 2))
            }
            position += 1
            tagCount += 1
            caches[index].tags.append(TagRemoval(position: position, record: record))
            caches[index].latestTagClock = max(caches[index].latestTagClock, record.clock)
        }
    }

    /// Forgets the clock readings of all removals. Call this if the clock has moved backwards, or they would remove new values.
    package mutating func discardRemovals() {
        caches = []
        tagCount = 0
    }

    /// Returns a confirmation that reports all events after `applied`.
    /// - Parameters:
    ///   - firstPosition: The position at which the reader received its first value. Earlier events concern only its stored copies.
    ///   - number: The number of the last invalidation that was sent to the reader.
    package func confirmation(after applied: UInt64, firstPosition: UInt64 = 0, number: UInt64) -> NearConfirmation {
        var confirmation = NearConfirmation(number: number, position: position)
        guard applied < position else { return confirmation }
        let start = max(applied, firstPosition)
        if latestLoss > start {
            let lostSlots = Slot.all.filter { lossPositions[$0.index] > start }
            confirmation.lostSlots = SlotSet(lostSlots)
        }
        for cache in caches {
            let removals = cache.removals(after: applied, listingTagsAfter: start)
            if removals != NearConfirmation.Removals(cache: cache.name) {
                confirmation.removals.append(removals)
            }
        }
        return confirmation
    }

    /// Returns the index of a cache in `caches`, adding the cache if it is new.
    private mutating func index(of name: [UInt8]) -> Int {
        if let index = caches.firstIndex(where: { $0.name == name }) {
            return index
        }
        caches.append(Cache(name: name))
        return caches.count - 1
    }

    private mutating func discardTags(through limit: UInt64) {
        for index in caches.indices {
            guard let last = caches[index].tags.lastIndex(where: { $0.position <= limit }) else { continue }
            caches[index].discardedThrough = caches[index].tags[last].position
            caches[index].tags = Array(caches[index].tags[(last + 1)...])
            tagCount -= last + 1
        }
    }
}
