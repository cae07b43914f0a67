package import PeerCacheCore
package import PeerCacheProtocol

/// Encodes and decodes single frames for tests and fuzzers.
package enum SampleFrame {
    /// Returns a complete frame, consisting of the length, the clock and the messages in the given order.
    package static func bytes(of messages: [OwnedMessage], reading: ClockReading = .zero) -> [UInt8] {
        var frame = [UInt8](repeating: 0, count: WireEncoder.headerBytes)
        for message in messages {
            message.encode { count, write in
                let start = frame.count
                frame.append(contentsOf: repeatElement(0, count: count))
                frame.withUnsafeMutableBytes { bytes in
                    if let base = bytes.baseAddress {
                        write(base + start)
                    }
                }
            }
        }
        frame.withUnsafeMutableBytes { bytes in
            if let base = bytes.baseAddress {
                WireEncoder.writeHeader(into: base, frameBytes: bytes.count, reading: reading)
            }
        }
        return frame
    }

    /// Like ``bytes(of:reading:)``, but without the length prefix.
    package static func payload(of messages: [OwnedMessage], reading: ClockReading = .zero) -> [UInt8] {
        Array(bytes(of: messages, reading: reading)[WireLimits.frameLengthBytes...])
    }

    /// Prepends the length prefix to a payload.
    package static func framed(_ payload: some Collection<UInt8>) -> [UInt8] {
        let count = UInt32(truncatingIfNeeded: payload.count)
        return withUnsafeBytes(of: count.bigEndian) { Array($0) } + payload
    }

    /// Returns the messages of a payload in delivery order, or the decoding error.
    package static func decode(_ payload: [UInt8], with decoder: WireDecoder = WireDecoder()) -> Result<[OwnedMessage], WireError> {
        var messages: [OwnedMessage] = []
        return payload.withUnsafeBytes { bytes in
            do throws(WireError) {
                try decoder.decode(bytes) { messages.append(OwnedMessage($0)) }
                return .success(messages)
            } catch {
                return .failure(error)
            }
        }
    }
}

extension [OwnedMessage] {
    /// The messages in the order in which a decoder delivers them: by kind, and within a kind in the order sent.
    package var inDeliveryOrder: [OwnedMessage] {
        enumerated().sorted { ($0.element.rank, $0.offset) < ($1.element.rank, $1.offset) }.map(\.element)
    }
}
