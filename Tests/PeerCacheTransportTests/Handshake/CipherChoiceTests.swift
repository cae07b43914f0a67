import PeerCacheTransport
import Testing
import PeerCacheTestTraits

/// Checks that peers with a shared secret either encrypt their frames or do not connect (handshake.md, "Frames").
@Suite(.parallel) struct CipherChoiceTests {
    private static let current = FrameCiphers.aes256GCM
    private static let later: FrameCiphers = [.aes256GCM, Fixture.later]
    private static let laterOnly = Fixture.later

    @Test(
        arguments: [
            (current, current, true), (current, later, true), (later, current, true),
            ([], current, false), (current, [], false), ([], [], false), (current, laterOnly, false), (laterOnly, current, false),
        ] as [(FrameCiphers, FrameCiphers, Bool)]
    )
    func listenerRejectsHelloWithoutCommonCipher(dialer: FrameCiphers, listener: FrameCiphers, isEncrypted: Bool) {
        let exchange = Exchange(
            Fixture.dialer(Fixture.configuration(Fixture.dialerID, ciphers: dialer)),
            Fixture.listener(Fixture.configuration(Fixture.listenerID, ciphers: listener))
        )
        #expect((exchange.dialerResult?.frameCipher(isDialer: true) != nil) == isEncrypted)
        #expect((exchange.listenerResult?.frameCipher(isDialer: false) != nil) == isEncrypted)
        #expect((exchange.refusal == .version) == !isEncrypted)
        #expect((exchange.dialerError == .refused(.version)) == !isEncrypted)
    }

    /// An attacker on the network removes the offered ciphers, the chosen cipher, or both.
    @Test(arguments: [(true, false), (false, true), (true, true)]) func cipherDowngradeFails(offer: Bool, choice: Bool) {
        let exchange = Exchange(
            Fixture.dialer(),
            Fixture.listener(),
            changeHello: { offer ? $0.replacing(13..<14, with: [0]) : $0 },
            changeAnswer: { choice ? $0.replacing(3..<4, with: [0]) : $0 }
        )
        #expect(exchange.failedOnBothSides)
        #expect(exchange.dialerError == (offer ? .refused(.version) : .malformed))
    }

    @Test func insecureHandshakeOffersNoCipher() {
        let exchange = Exchange(
            Fixture.dialer(Fixture.configuration(Fixture.dialerID, .insecure)),
            Fixture.listener(Fixture.configuration(Fixture.listenerID, .insecure))
        )
        #expect(exchange.hello[13] == 0)
        #expect(exchange.answer[3] == 0)
        #expect(exchange.listenerResult != nil)
        #expect(exchange.dialerResult != nil)
        #expect(exchange.dialerResult?.frameCipher(isDialer: true) == nil)
    }
}
