import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTesting
import PeerCacheWireSamples

/// The generated frames that a hostile peer sends over one connection after the handshake.
struct HostileBatch: Sendable {
    /// All frames, concatenated.
    var bytes: [UInt8] = []
    var frameCount = 0
    /// Whether the last frame ends the connection, because it is invalid, is a goodbye, or breaks the framing.
    var endsConnection = false
}

/// Generates frames for fuzzing: valid frames with extreme field values, mutated frames, and noise.
struct HostileFrames {
    static let framesPerConnectionMax = 64
    /// The ID of the request that ends every conversation. No other request uses it.
    static let lastID: UInt64 = 0x5E_5E5E_5E5E

    var random: SeededRandom
    private let samples: RandomMessages
    private let decoder = WireDecoder()

    /// - Parameter addresses: The addresses of the fake members. The peer dials them, so they must be ports that belong to the test.
    init(seed: UInt64, caches: [String], memberIDs: [PeerID], addresses: [PeerAddress]) {
        random = SeededRandom(seed: seed)
        var samples = RandomMessages()
        samples.caches = caches.map { Array($0.utf8) }
        samples.memberIDs = memberIDs
        samples.addresses = addresses
        self.samples = samples
    }

    /// Generates a batch of frames. The batch stops after the first frame that ends the connection, because any later frames would be
    /// counted but never processed.
    mutating func batch(framesMax: Int) -> HostileBatch {
        var batch = HostileBatch()
        while batch.frameCount < min(framesMax, Self.framesPerConnectionMax), !batch.endsConnection {
            let draw = random.next() % 64
            if draw == 0 {
                batch.bytes += noise()
                batch.endsConnection = true
            } else {
                let payload = payload(draw)
                guard usesOnlyTestAddresses(payload) else { continue }
                batch.bytes += SampleFrame.framed(payload)
                batch.endsConnection = closesConnection(payload)
            }
            batch.frameCount += 1
        }
        return batch
    }

    /// The final request, which checks that the peer still responds.
    static var last: [UInt8] {
        var request = OwnedRequest(kind: .readClock)
        request.id = lastID
        return SampleFrame.bytes(of: [.request(request)])
    }

    private mutating func payload(_ draw: UInt64) -> [UInt8] {
        let frameMessages = messages()
        let rawReading = random.next() % 4 == 0 ? samples.number(using: &random) : 0
        var payload = SampleFrame.payload(of: frameMessages, reading: ClockReading(rawValue: rawReading))
        switch draw {
        case 1..<32:
            return payload  // A valid frame with extreme field values.
        case 32..<48:
            flipBits(&payload)
        case 48..<54:
            payload = Array(payload.prefix(index(in: payload)))
        case 54..<58:
            payload = payload.prefix(index(in: payload)) + SampleFrame.payload(of: messages()).suffix(index(in: payload))
        case 58..<61:
            setBytes(&payload)
        default:
            payload = noisePayload()
        }
        return payload
    }

    private mutating func messages() -> [OwnedMessage] {
        (0...Int(random.next() % 3)).map { _ in
            let message = random.next() % 256 == 0 ? samples.hello(using: &random) : samples.message(using: &random)
            // A goodbye ends the connection. Replace most goodbyes with another message, so that each connection carries more frames.
            if case .goodbye = message, random.next() % 8 != 0 {
                return .cancel(id: random.next())
            }
            return message
        }
    }

    private mutating func flipBits(_ payload: inout [UInt8]) {
        for _ in 0...random.next() % 4 {
            payload[index(in: payload)] ^= 1 << UInt8(random.next() % 8)
        }
    }

    /// Overwrites a run of bytes with a boundary value, to provoke arithmetic errors in lengths, tags and numbers.
    private mutating func setBytes(_ payload: inout [UInt8]) {
        let at = index(in: payload)
        let value = ([0, 1, 0x7F, 0x80, 0xFF] as [UInt8]).randomElement(using: &random) ?? 0
        for position in at..<min(payload.count, at + Int(1 + random.next() % 10)) {
            payload[position] = value
        }
    }

    private mutating func noisePayload() -> [UInt8] {
        (0..<Int(random.next() % 400)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }

    /// Returns bytes that break the framing: an excessive length, a truncated frame, or random bytes.
    private mutating func noise() -> [UInt8] {
        let payload = SampleFrame.payload(of: messages())
        let lengths: [UInt32] = [UInt32(WireLimits.frameBytesMax), UInt32(WireLimits.frameBytesMax) + 1, 1 << 31, .max]
        switch random.next() % 3 {
        case 0:
            return withUnsafeBytes(of: (lengths.randomElement(using: &random) ?? 0).bigEndian) { Array($0) } + payload
        case 1:
            return Array(SampleFrame.framed(payload).dropLast(1 + index(in: payload) / 2))
        default:
            return noisePayload()
        }
    }

    private mutating func index(in payload: [UInt8]) -> Int {
        Int(random.next() % UInt64(max(1, payload.count)))
    }

    private func closesConnection(_ payload: [UInt8]) -> Bool {
        // A frame also ends the connection if its clock reading is years in the future.
        if let clock = payload.withUnsafeBytes({ WireDecoder.clock(of: $0) }), clock.rawValue >> 57 > 0 {
            return true
        }
        guard case .success(let messages) = SampleFrame.decode(payload, with: decoder) else { return true }
        return messages.contains {
            switch $0 {
            case .hello, .goodbye:
                true
            default:
                false
            }
        }
    }

    /// Returns whether all members in the payload have addresses at the test's own ports. A mutated address could belong to another program
    /// or host, and the peer would dial it.
    private func usesOnlyTestAddresses(_ payload: [UInt8]) -> Bool {
        var isHarmless = true
        payload.withUnsafeBytes { bytes in
            // If decoding fails, still check the messages that were delivered before the failure.
            try? decoder.decode(bytes) { message in
                let records: [MemberRecord] =
                    switch message {
                    case .gossip(let gossip):
                        gossip.records
                    case .hello(let hello):
                        [hello.record]
                    default:
                        []
                    }
                if !records.allSatisfy({ samples.addresses.contains($0.address) }) {
                    isHarmless = false
                }
            }
        }
        return isHarmless
    }
}

extension GossipMessage {
    /// The member records in this message, which include the members' addresses.
    fileprivate var records: [MemberRecord] {
        switch self {
        case .ping(_, _, let updates), .ack(_, _, let updates), .nack(_, let updates), .relay(_, _, let updates), .updates(_, let updates):
            updates.compactMap(\.record)
        case .sync(let members):
            members.map(\.record)
        case .accusation, .digest, .ranges, .summary, .fetch, .unreachable:
            []
        }
    }
}
