import PeerCacheCore
import PeerCacheTransport
import Testing
import PeerCacheTestTraits

/// Tests handshakes between well-behaved peers.
@Suite(.parallel) struct HandshakeTests {
    @Test func bothSidesAgree() throws {
        let exchange = Exchange(
            Fixture.dialer(Fixture.configuration(Fixture.dialerID, role: .observer, versions: 2...7)),
            Fixture.listener(Fixture.configuration(Fixture.listenerID, versions: 1...5))
        )
        let dialer = try #require(exchange.dialerResult)
        let listener = try #require(exchange.listenerResult)
        #expect(dialer.peer == Fixture.listenerID)
        #expect(listener.peer == Fixture.dialerID)
        #expect(dialer.role == .peer)
        #expect(listener.role == .observer)
        #expect(dialer.version == 5)
        #expect(listener.version == 5)
        let dialerKeys = try #require(dialer.frameKeys)
        let listenerKeys = try #require(listener.frameKeys)
        let forward = dialerKeys.dialerToListener.testBytes
        let back = dialerKeys.listenerToDialer.testBytes
        #expect(forward == listenerKeys.dialerToListener.testBytes)
        #expect(back == listenerKeys.listenerToDialer.testBytes)
        #expect(forward != back)
        #expect(forward.count == 32)
        #expect(exchange.hello.count == HandshakeSize.hello)
        #expect(exchange.answer.count == HandshakeSize.answer)
        #expect(exchange.finish.count == HandshakeSize.finish)
    }

    @Test func systemEntropyProducesFreshNoncesAndKeys() {
        let configuration = Fixture.configuration(Fixture.dialerID)
        let first = DialerHandshake(configuration, expecting: nil).hello
        let second = DialerHandshake(configuration, expecting: nil).hello
        #expect(first[..<32] == second[..<32])
        #expect(first[32..<64] != second[32..<64])
        #expect(first[64..<96] != second[64..<96])
        let listener = ListenerHandshake(Fixture.configuration(Fixture.listenerID))
        #expect(Exchange(DialerHandshake(configuration, expecting: nil), listener).listenerResult != nil)
    }

    @Test func unexpectedPeerAtAddressIsAuthenticated() throws {
        let exchange = Exchange(Fixture.dialer(expecting: PeerID(high: 7, low: 7)), Fixture.listener())
        let dialer = try #require(exchange.dialerResult)
        let listener = try #require(exchange.listenerResult)
        #expect(dialer.peer == Fixture.listenerID)
        #expect(listener.peer == Fixture.dialerID)
    }

    @Test(
        arguments: [
            (1...1, 1...1, 1), (1...2, 2...3, 2), (1...9, 3...5, 5), (3...5, 1...9, 5), (0...UInt16.max, 4...4, 4), (1...1, 2...2, nil),
            (5...6, 1...4, nil),
        ] as [(ClosedRange<UInt16>, ClosedRange<UInt16>, UInt16?)]
    )
    func highestCommonVersionIsUsed(dialer: ClosedRange<UInt16>, listener: ClosedRange<UInt16>, expected: UInt16?) {
        let exchange = Exchange(
            Fixture.dialer(Fixture.configuration(Fixture.dialerID, versions: dialer)),
            Fixture.listener(Fixture.configuration(Fixture.listenerID, versions: listener))
        )
        #expect(exchange.dialerResult?.version == expected)
        #expect(exchange.listenerResult?.version == expected)
        #expect(exchange.refusal == (expected == nil ? .version : nil))
    }

    @Test func insecureHandshakeHasNoMACsOrKeys() throws {
        let exchange = Exchange(
            Fixture.dialer(Fixture.configuration(Fixture.dialerID, .insecure)),
            Fixture.listener(Fixture.configuration(Fixture.listenerID, .insecure))
        )
        let dialer = try #require(exchange.dialerResult)
        let listener = try #require(exchange.listenerResult)
        #expect(dialer.peer == Fixture.listenerID)
        #expect(listener.peer == Fixture.dialerID)
        #expect(dialer.frameKeys == nil)
        #expect(listener.frameKeys == nil)
        #expect(exchange.finish == [UInt8](repeating: 0, count: 32))
        #expect(exchange.hello[64..<96].allSatisfy { $0 == 0 })
        #expect(exchange.answer[96...].allSatisfy { $0 == 0 })
        let otherCluster = Exchange(
            Fixture.dialer(Fixture.configuration(Fixture.dialerID, .insecure, cluster: "shop2")),
            Fixture.listener(Fixture.configuration(Fixture.listenerID, .insecure))
        )
        #expect(otherCluster.refusal == .cluster)
    }

    /// The vectors come from a second implementation of handshake.md, "Messages". They change only if the wire format does.
    @Test func messagesMatchTestVectors() throws {
        let exchange = Exchange(Fixture.dialer(), Fixture.listener())
        let keys = try #require(exchange.listenerResult?.frameKeys)
        #expect(digest(exchange.hello) == "8abc61b41dfae3a4")
        #expect(digest(exchange.answer) == "39bf5d5dccabb21e")
        #expect(digest(exchange.finish) == "4497749c1d983bc9")
        #expect(digest(keys.dialerToListener.testBytes + keys.listenerToDialer.testBytes) == "e31291da134fc46b")
    }

    private func digest(_ bytes: [UInt8]) -> String {
        Cryptography.sha256(bytes).prefix(8).map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
    }

    @Test func earlyOrRepeatedMessagesAreOutOfOrder() {
        var dialer = Fixture.dialer()
        var listener = Fixture.listener()
        let tooEarly = listener.errorOfFinish([UInt8](repeating: 0, count: 32))
        #expect(tooEarly == .outOfOrder)
        #expect(listener.answer(to: dialer.hello) == nil)  // The early finish has ended the handshake.
        listener = Fixture.listener()
        let answer = listener.answer(to: dialer.hello) ?? []
        let second = listener.handle(hello: dialer.hello)
        #expect(second == .close(.outOfOrder))
        let finish = (try? dialer.handle(answer: answer))?.finish ?? []
        let afterwards = listener.errorOfFinish(finish)
        let again = dialer.errorOfAnswer(answer)
        #expect(afterwards == .outOfOrder)
        #expect(again == .outOfOrder)
    }
}
