internal import PeerCache

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Notices messages that are published to `42` while the subscribers wait for `"42"`, or the reverse. It treats UUIDs likewise.
///
/// Packets do not carry a topic's type. The ``ChannelHub`` therefore records the other encodings of each subscribed topic here, so that a
/// message without subscribers costs only one more lookup.
struct TopicMismatchDetector {
    private enum Phase {
        case watching
        case detected
        case reported
    }

    private var phase = Phase.watching
    private var lookalikes: Set<[UInt8]> = []

    mutating func add(_ topic: [UInt8]) {
        lookalikes.formUnion(Self.otherEncodings(of: topic))
    }

    mutating func remove(_ topic: [UInt8]) {
        lookalikes.subtract(Self.otherEncodings(of: topic))
    }

    mutating func recordUndelivered(_ topic: [UInt8]) {
        guard phase == .watching, lookalikes.contains(topic) else { return }
        phase = .detected
    }

    /// Returns true once, after the first mismatch.
    mutating func takeWarning() -> Bool {
        guard phase == .detected else { return false }
        phase = .reported
        return true
    }

    private static func otherEncodings(of topic: [UInt8]) -> [[UInt8]] {
        let text = String(decoding: topic, as: UTF8.self)
        if let number = Int(text) {
            return [bytes(of: number)]
        }
        if let id = UUID(uuidString: text) {
            return [bytes(of: id)]
        }
        if let number = topic.withUnsafeBytes({ Int(keyBytes: $0) }) {
            return [bytes(of: String(number))]
        }
        if let id = topic.withUnsafeBytes({ UUID(keyBytes: $0) }) {
            return [bytes(of: id.uuidString), bytes(of: id.uuidString.lowercased())]
        }
        return []
    }

    private static func bytes(of topic: some CacheKey) -> [UInt8] {
        topic.withKeyBytes { Array($0) }
    }
}
