/// The reason why a frame was rejected. The connection that carried it is closed.
package enum WireError: Error, Hashable, Sendable {
    case frameTooLong
    case undecodable
    case tooManyItems
    case keyTooLong
    case nameTooLong
    case badMember
    case misplacedHello
    case badChunk
    /// An observer sent a message that only members may send.
    case forbidden
    /// An encrypted frame was modified, forged, replayed or dropped in transit, or has an invalid length.
    case notAuthentic
}
