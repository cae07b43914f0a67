/// Identifies the moment at which a replica sent a renewal, so that an owner can report which changes have reached that replica. Only the
/// replica compares checkpoints, and a later one has a higher value.
package struct Checkpoint: Hashable, Comparable, Sendable {
    /// Precedes every renewal.
    package static var zero: Checkpoint { Checkpoint(rawValue: 0) }

    package let rawValue: UInt64

    package init(rawValue: UInt64) {
        self.rawValue = rawValue
    }

    package static func < (left: Checkpoint, right: Checkpoint) -> Bool {
        left.rawValue < right.rawValue
    }
}
