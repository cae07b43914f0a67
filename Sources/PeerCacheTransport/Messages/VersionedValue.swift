package import PeerCacheCore

/// A key's value and stamp, which the owner reads at the start of an update. If the stamp has changed by the time the update writes its
/// result, another write came in between.
package struct VersionedValue: Sendable {
    /// The value, or `nil` if it is missing or has expired.
    package var found: FoundValue?
    package var latestKnownStamp: Stamp
    /// The token of the caller's update lock in the owner's ``UpdateQueue``, or 0 if the caller holds no lock.
    package var updateLock: UInt64 = 0

    package init(found: FoundValue?, latestKnownStamp: Stamp, updateLock: UInt64 = 0) {
        self.found = found
        self.latestKnownStamp = latestKnownStamp
        self.updateLock = updateLock
    }

    /// The stamp that a caller passes as `expected` to overwrite a key while it holds the key's lock. If the caller has lost the lock, the
    /// owner compares stamps as usual. The write is then rejected, because no key ever has this stamp.
    package static let overwriteStamp = Stamp(clock: .max, origin: .max)

    /// Whether the write replaces the key's value unconditionally. Such a write is propagated to other regions, like a `set`.
    package var isOverwrite: Bool { latestKnownStamp == Self.overwriteStamp }
}
