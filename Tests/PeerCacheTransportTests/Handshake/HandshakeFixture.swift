import PeerCacheCore
import PeerCacheTestTools
import PeerCacheTransport
import Synchronization

/// Creates configurations, dialers and listeners for the handshake tests.
enum Fixture {
    static let dialerID = PeerID(high: 0xD1, low: 0xD2)
    static let listenerID = PeerID(high: 0xE1, low: 0xE2)
    static let oldSecret = secret("an old secret of 32 random bytes")
    static let newSecret = secret("a new secret with 32 random bytes")

    /// Stands for a cipher that a future version might add.
    static let later = FrameCiphers(rawValue: 2)

    static func secret(_ text: String) -> ClusterSecret {
        do {
            return try ClusterSecret(text)
        } catch {
            fatalError("\(error)")
        }
    }

    static func ring(_ current: ClusterSecret, accepting: [ClusterSecret] = []) -> HandshakeSecurity {
        do {
            return .sharedSecret(try KeyRing(current: current, accepting: accepting))
        } catch {
            fatalError("\(error)")
        }
    }

    static func configuration(
        _ me: PeerID,
        _ security: HandshakeSecurity = ring(oldSecret),
        cluster: String = "shop",
        role: PeerRole = .peer,
        versions: ClosedRange<UInt16> = 1...3,
        ciphers: FrameCiphers = [.aes256GCM, later]
    ) -> HandshakeConfiguration {
        do {
            return try HandshakeConfiguration(
                cluster: cluster,
                security: security,
                me: me,
                role: role,
                versions: versions,
                ciphers: ciphers
            )
        } catch {
            fatalError("\(error)")
        }
    }

    static func entropy(seed: UInt64) -> HandshakeEntropy.Source {
        { withKey in
            var random = SeededRandom(seed: seed)
            return HandshakeEntropy(using: &random, withKey: withKey)
        }
    }

    static func dialer(
        _ configuration: HandshakeConfiguration = configuration(dialerID),
        expecting: PeerID? = listenerID,
        seed: UInt64 = 1
    ) -> DialerHandshake {
        DialerHandshake(configuration, expecting: expecting, entropy: entropy(seed: seed))
    }

    static func listener(_ configuration: HandshakeConfiguration = configuration(listenerID), seed: UInt64 = 2) -> ListenerHandshake {
        ListenerHandshake(configuration, entropy: entropy(seed: seed))
    }
}

/// Runs a handshake between two peers in memory, and records the messages and the results or the first failure.
struct Exchange {
    var hello: [UInt8] = []
    var answer: [UInt8] = []
    var finish: [UInt8] = []
    var dialerResult: HandshakeResult?
    var listenerResult: HandshakeResult?
    var dialerError: HandshakeError?
    var listenerError: HandshakeError?
    var refusal: HandshakeRefusal?

    /// Whether neither side accepted the other.
    var failedOnBothSides: Bool { dialerResult == nil && listenerResult == nil }

    /// Runs the handshake. The closures act as an attacker on the network who can modify each message.
    init(
        _ dialer: DialerHandshake,
        _ listener: ListenerHandshake,
        changeHello: ([UInt8]) -> [UInt8] = { $0 },
        changeAnswer: ([UInt8]) -> [UInt8] = { $0 },
        changeFinish: ([UInt8]) -> [UInt8] = { $0 }
    ) {
        var dialer = dialer
        var listener = listener
        hello = dialer.hello
        switch listener.handle(hello: changeHello(hello)) {
        case .answer(let bytes):
            answer = bytes
        case .refuse(let bytes, let reason):
            answer = bytes
            refusal = reason
        case .close(let error):
            listenerError = error
            return
        }
        do throws(HandshakeError) {
            (finish, dialerResult) = try dialer.handle(answer: changeAnswer(answer))
        } catch {
            dialerError = error
            return
        }
        do throws(HandshakeError) {
            listenerResult = try listener.handle(finish: changeFinish(finish))
        } catch {
            listenerError = error
        }
    }
}

extension ListenerHandshake {
    /// Returns the answer, or `nil` if the hello was rejected.
    mutating func answer(to hello: [UInt8]) -> [UInt8]? {
        guard case .answer(let bytes) = handle(hello: hello) else { return nil }
        return bytes
    }

    /// Returns the error for a finish, or `nil` if it was accepted.
    mutating func errorOfFinish(_ bytes: [UInt8]) -> HandshakeError? {
        do throws(HandshakeError) {
            _ = try handle(finish: bytes)
            return nil
        } catch {
            return error
        }
    }
}

extension DialerHandshake {
    mutating func errorOfAnswer(_ bytes: [UInt8]) -> HandshakeError? {
        do throws(HandshakeError) {
            _ = try handle(answer: bytes)
            return nil
        } catch {
            return error
        }
    }
}

extension SecretBytes {
    var testBytes: [UInt8] { withUnsafeBytes { Array($0) } }
}

extension [UInt8] {
    func flipping(bit: Int) -> [UInt8] {
        var bytes = self
        bytes[bit / 8] ^= 1 << (bit % 8)
        return bytes
    }

    func replacing(_ range: Range<Int>, with part: some Collection<UInt8>) -> [UInt8] {
        var bytes = self
        bytes.replaceSubrange(range, with: part)
        return bytes
    }
}

/// An entropy source that counts its calls, which shows whether an X25519 key was generated.
final class EntropyCounter: Sendable {
    private let requests = Atomic<Int>(0)
    var count: Int { requests.load(ordering: .relaxed) }

    var source: HandshakeEntropy.Source {
        { withKey in
            self.requests.add(1, ordering: .relaxed)
            return Fixture.entropy(seed: 9)(withKey)
        }
    }
}
