/// The limits on a member's properties that the membership protocol, the wire format and the placement must agree on.
package enum MemberLimits {
    /// The maximum size of a host name, which is the limit that DNS imposes.
    package static let hostBytesMax = 255
    /// The highest weight. The limit keeps the arithmetic that divides the slots among the members from overflowing.
    package static let weightMax = 1_000
}
