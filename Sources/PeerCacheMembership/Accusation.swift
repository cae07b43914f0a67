package import PeerCacheCore

/// A message in a crash vote, in which a member's watchers decide whether it has crashed.
package struct Accusation: Hashable, Sendable {
    /// The raw values are part of the wire format.
    package enum Step: UInt8, Hashable, Sendable {
        /// The member's address rejected the sender's dial. The receiver should check the member too.
        case accuse
        /// The sender has seen enough rejections to vote that the member crashed.
        case vote
        /// The member responded to the sender, so the crash vote is cancelled.
        case objection
    }

    package var step: Step
    package var subject: PeerID
    /// The subject's incarnation. The receiver ignores the message if it knows a higher one.
    package var incarnation: UInt32

    package init(_ step: Step, _ subject: PeerID, incarnation: UInt32) {
        self.step = step
        self.subject = subject
        self.incarnation = incarnation
    }
}
