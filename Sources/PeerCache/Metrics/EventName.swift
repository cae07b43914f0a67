/// The cases of ``PeerEvent`` that are counted.
enum EventName: Int, CaseIterable, Sendable {
    case joined
    case suspected
    case refuted
    case updated
    case leaving
    case left
    case dead
    case placementChanged
    case returned
    case addressUnreachable
    case addressConflict
    case isolated
    case foreignPeer
    case clockSkew
    case duplicateIdentity

    /// Returns nil for `.snapshot`, because it only summarizes the events that a slow subscriber has missed.
    init?(_ event: PeerEvent) {
        switch event {
        case .joined:
            self = .joined
        case .suspected:
            self = .suspected
        case .refuted:
            self = .refuted
        case .updated:
            self = .updated
        case .leaving:
            self = .leaving
        case .left:
            self = .left
        case .dead:
            self = .dead
        case .placementChanged:
            self = .placementChanged
        case .returned:
            self = .returned
        case .addressUnreachable:
            self = .addressUnreachable
        case .addressConflict:
            self = .addressConflict
        case .isolated:
            self = .isolated
        case .foreignPeer:
            self = .foreignPeer
        case .clockSkew:
            self = .clockSkew
        case .duplicateIdentity:
            self = .duplicateIdentity
        case .snapshot:
            return nil
        }
    }
}
