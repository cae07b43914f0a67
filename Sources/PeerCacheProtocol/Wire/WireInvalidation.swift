package import PeerCacheCore

/// An owner's notice that some near-cache entries are stale.
package struct WireInvalidation: Hashable, Sendable {
    package enum Subject: Hashable, Sendable {
        /// The entry for the key with this hash is stale if it is older than the stamp.
        case key(hash: UInt64, below: Stamp)
        /// The sender has stopped serving these slots, so it cannot invalidate their entries any more.
        case slots(SlotSet)
        /// All entries that came from the sender are stale.
        case everything
    }

    package var subject: Subject
    /// The sequence number. Each sender numbers its invalidations to each receiver consecutively.
    package var number: UInt64

    package init(_ subject: Subject, number: UInt64) {
        self.subject = subject
        self.number = number
    }
}
