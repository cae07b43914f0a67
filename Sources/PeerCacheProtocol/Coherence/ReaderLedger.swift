package import PeerCacheCore

/// An owner's record of one reader: the invalidations that the reader has not acknowledged yet, and how long it could ignore them
/// (`protocol.md, "Near cache"`).
///
/// The ``SharerDirectory`` forgets a key's readers as soon as it has had them invalidated, so a second write of that key finds none. That
/// write must still wait for the first invalidation, and learns of it here. This is a pure state machine.
package struct ReaderLedger: Sendable {
    /// The invalidations that a change has to wait for.
    package enum Scope: Hashable, Sendable {
        /// Those that may concern the key with this hash.
        case key(UInt64)
        /// Those that concern whole slots.
        case slots
        case all
    }

    /// An invalidation that has been numbered. It may never have been sent.
    package struct Notice: Hashable, Sendable {
        package let number: UInt64
        package let exposure: NearExposure

        package init(number: UInt64 = 0, exposure: NearExposure = NearExposure()) {
            self.number = number
            self.exposure = exposure
        }
    }

    /// Keys are tracked in this many groups, so that a write rarely waits for the invalidation of another key.
    private static let groupCount = 64

    /// The latest sequence number.
    package private(set) var number: UInt64
    /// What an invalidation would have to outlast if it were numbered now.
    package private(set) var exposure = NearExposure()
    private var acknowledged: UInt64
    private var latest = Notice()
    private var latestForSlots = Notice()
    private var latestByGroup = [Notice](repeating: Notice(), count: groupCount)

    /// - Parameter number: Must exceed the numbers of any earlier ledger for this reader, so a clock reading is a good choice.
    package init(number: UInt64) {
        self.number = number
        acknowledged = number
    }

    /// Records that the reader is about to receive a value or a confirmation, which must carry ``number``.
    package mutating func confirm(at now: MonotonicTime, leaseEnd: MonotonicTime = .distantPast) {
        exposure.confirmedAt = max(exposure.confirmedAt, now)
        exposure.leaseEnd = max(exposure.leaseEnd, leaseEnd)
    }

    /// Returns the number for a new invalidation.
    package mutating func record(_ subject: WireInvalidation.Subject) -> UInt64 {
        number &+= 1
        latest = Notice(number: number, exposure: exposure)
        switch subject {
        case .key(let hash, _):
            latestByGroup[Self.group(of: hash)] = latest
        case .slots, .everything:
            latestForSlots = latest
        }
        return number
    }

    /// Leaves out a number, so that the reader detects a gap in the next message.
    package mutating func skip() {
        number &+= 1
    }

    package mutating func acknowledge(through number: UInt64) {
        acknowledged = max(acknowledged, number)
    }

    package func isAcknowledged(_ notice: Notice) -> Bool {
        notice.number <= acknowledged
    }

    /// Returns the latest invalidation within a scope, unless the reader has acknowledged it.
    package func unacknowledged(_ scope: Scope) -> Notice? {
        let notice: Notice
        switch scope {
        case .key(let hash):
            let ofGroup = latestByGroup[Self.group(of: hash)]
            notice = ofGroup.number > latestForSlots.number ? ofGroup : latestForSlots
        case .slots:
            notice = latestForSlots
        case .all:
            notice = latest
        }
        return isAcknowledged(notice) ? nil : notice
    }

    private static func group(of hash: UInt64) -> Int {
        Int(hash % UInt64(groupCount))
    }
}
