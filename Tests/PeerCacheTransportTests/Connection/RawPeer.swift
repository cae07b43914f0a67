import Foundation
import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTransport
import PeerCacheWireSamples

/// A scripted peer on a raw socket, which sends whatever a test tells it to. Its methods block, so call them inside ``blocking(_:)``.
final class RawPeer {
    struct Failed: Error {
        let call: String
        let errno: CInt
    }

    private let descriptor: CInt
    private var splitter = FrameSplitter()
    private var sealer: FrameSealer?
    private var bytesRead = 0
    /// The raw bytes received after the handshake. They are recorded only on encrypted connections.
    private(set) var recorded: [UInt8] = []

    /// Runs blocking work on a new thread. With a shared thread, parallel tests would have to wait for each other.
    static func blocking<Success: Sendable>(_ body: @escaping @Sendable () throws -> Success) async throws -> Success {
        try await withCheckedThrowingContinuation { continuation in
            Thread.detachNewThread { continuation.resume(with: Result { try body() }) }
        }
    }

    /// Wraps an accepted connection.
    fileprivate init(descriptor: CInt) {
        self.descriptor = descriptor
        setTimeouts()
    }

    /// - Parameters:
    ///   - host: The last byte of the loopback address to dial from.
    ///   - windowBytes: The approximate size of the kernel's receive buffer, or 0 for the system default.
    init(port: UInt16, from host: UInt8 = 1, windowBytes: CInt = 0) throws {
        descriptor = makeTCPSocket()
        if windowBytes > 0 {
            var bytes = windowBytes
            setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &bytes, socklen_t(MemoryLayout.size(ofValue: bytes)))
        }
        let result = Self.withAddress(host, 0) { bind(descriptor, $0, $1) }
        guard result == 0 else {
            throw Failed(call: "bind", errno: errno)
        }
        let connected = Self.withAddress(1, port) { connect(descriptor, $0, $1) }
        guard connected == 0 else {
            throw Failed(call: "connect", errno: errno)
        }
        setTimeouts()
    }

    private func setTimeouts() {
        var timeout = timeval(tv_sec: 20, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout.size(ofValue: timeout)))
        setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &timeout, socklen_t(MemoryLayout.size(ofValue: timeout)))
    }

    deinit {
        close(descriptor)
    }

    fileprivate static func withAddress(_ host: UInt8, _ port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> CInt) -> CInt {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = (0x7F00_0000 | UInt32(host)).bigEndian
        let size = socklen_t(MemoryLayout.size(ofValue: address))
        return withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, size) }
        }
    }

    /// Returns all bytes that a dialer sends to open a connection: the hello message, the finish message and the hello frame. A test can
    /// send them all at once if no secret is configured, because the finish message then does not depend on the listener's answer.
    static func introduction(
        of id: PeerID,
        _ configuration: HandshakeConfiguration,
        _ settings: SettingsFingerprint,
        reading: ClockReading = .zero
    ) -> [UInt8] {
        DialerHandshake(configuration, expecting: nil).hello + [UInt8](repeating: 0, count: HandshakeSize.finish)
            + helloFrame(of: id, port: 1, settings, reading)
    }

    private static func helloFrame(of id: PeerID, port: UInt16, _ settings: SettingsFingerprint, _ reading: ClockReading = .zero) -> [UInt8]
    {
        SampleFrame.bytes(of: [hello(of: id, port: port, settings)], reading: reading)
    }

    private static func hello(of id: PeerID, port: UInt16, _ settings: SettingsFingerprint) -> OwnedMessage {
        var record = MemberRecord(id: id, address: PeerAddress(host: "127.0.0.1", port: port))
        record.weight = 0
        return .hello(record, settings)
    }

    /// Performs the listener's side of the handshake as a peer that advertises `port`. Returns `false` if the other end closed.
    func acceptHandshake(as id: PeerID, port: UInt16, _ configuration: HandshakeConfiguration, _ settings: SettingsFingerprint) -> Bool {
        var handshake = ListenerHandshake(configuration)
        guard let hello = read(count: HandshakeSize.hello), case .answer(let answer) = handshake.handle(hello: hello), write(answer),
            read(count: HandshakeSize.finish) != nil
        else { return false }
        return write(Self.helloFrame(of: id, port: port, settings))
    }

    /// Performs the dialer's side of a handshake with a secret, and sends the hello frame. If a cipher was negotiated, ``read()`` and
    /// ``sendFrame(_:)`` use it from then on. Returns `nil` if the handshake was rejected or the connection closed.
    func dialHandshake(as id: PeerID, _ configuration: HandshakeConfiguration, _ settings: SettingsFingerprint) -> HandshakeResult? {
        var handshake = DialerHandshake(configuration, expecting: nil)
        guard write(handshake.hello), let answer = read(count: HandshakeSize.answer),
            let (finish, result) = try? handshake.handle(answer: answer)
        else { return nil }
        let cipher = result.frameCipher(isDialer: true)
        sealer = cipher?.sealer
        splitter = FrameSplitter(cipher?.opener)
        return write(finish) && sendFrame([Self.hello(of: id, port: 1, settings)]) ? result : nil
    }

    /// Returns the wire bytes of the next frame.
    func frame(of messages: [OwnedMessage]) -> [UInt8] {
        let frame = SampleFrame.bytes(of: messages)
        return sealer.map { Array($0.number(ByteBuffer(bytes: frame)).sealed().readableBytesView) } ?? frame
    }

    /// Sends the messages in one frame. Returns `false` if the other end has closed.
    func sendFrame(_ messages: [OwnedMessage]) -> Bool {
        write(frame(of: messages))
    }

    /// Returns `false` if the other end has closed.
    func write(_ bytes: [UInt8]) -> Bool {
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { send(descriptor, $0.baseAddress, $0.count, CInt(MSG_NOSIGNAL)) }
            guard count > 0 else { return false }
            rest = rest.dropFirst(count)
        }
        return true
    }

    /// Returns the messages from one socket read, or `nil` at the end of the stream.
    func read() -> [OwnedMessage]? {
        var bytes = [UInt8](repeating: 0, count: 65_536)
        let count = recv(descriptor, &bytes, bytes.count, 0)
        guard count > 0 else { return nil }
        bytesRead += count
        if sealer != nil {
            recorded += bytes.prefix(count)
        }
        splitter.push(.init(bytes: bytes.prefix(count)))
        var messages: [OwnedMessage] = []
        while let frame = (try? splitter.next()) ?? nil {
            messages += (try? SampleFrame.decode(Array(frame.readableBytesView)).get()) ?? []
        }
        return messages
    }

    /// Reads until a message matches. Returns the number of bytes read, or `nil` if the stream ended first.
    func bytes(until isWanted: (OwnedMessage) -> Bool) -> Int? {
        let before = bytesRead
        while let messages = read() {
            if messages.contains(where: isWanted) {
                return bytesRead - before
            }
        }
        return nil
    }

    /// Reads and discards the handshake answer.
    func readAnswer() -> Bool {
        read(count: HandshakeSize.answer) != nil
    }

    private func read(count: Int) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: count)
        return recv(descriptor, &bytes, count, CInt(MSG_WAITALL)) == count ? bytes : nil
    }

    /// Returns all messages up to the end of the stream.
    func readAll() -> [OwnedMessage] {
        var messages: [OwnedMessage] = []
        while let more = read() {
            messages += more
        }
        return messages
    }

    func closeBothWays() {
        shutdown(descriptor, CInt(SHUT_RDWR))
    }

    /// Configures the socket to send a reset when it is closed.
    func closeByReset() {
        var option = linger(l_onoff: 1, l_linger: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &option, socklen_t(MemoryLayout.size(ofValue: option)))
    }
}

/// A listening socket on loopback, whose connections a test accepts as `RawPeer`s.
final class RawListener {
    private let descriptor: CInt
    let address: PeerAddress

    /// - Parameter backlog: The approximate number of connections that the kernel completes before they are accepted.
    init(backlog: CInt = 64) throws {
        let descriptor = makeTCPSocket()
        self.descriptor = descriptor
        guard RawPeer.withAddress(1, 0, { bind(descriptor, $0, $1) }) == 0, listen(descriptor, backlog) == 0 else {
            throw RawPeer.Failed(call: "listen", errno: errno)
        }
        var bound = sockaddr_in()
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        let result = withUnsafeMutablePointer(to: &bound) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { getsockname(descriptor, $0, &size) }
        }
        guard result == 0 else {
            throw RawPeer.Failed(call: "getsockname", errno: errno)
        }
        address = PeerAddress(host: "127.0.0.1", port: UInt16(bigEndian: bound.sin_port))
        var timeout = timeval(tv_sec: 20, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout.size(ofValue: timeout)))
    }

    deinit {
        close(descriptor)
    }

    /// Returns the next connection, or `nil` if none arrived for 20 s or the listener was stopped.
    func accept() -> RawPeer? {
        let accepted = systemAccept(descriptor)
        return accepted < 0 ? nil : RawPeer(descriptor: accepted)
    }

    /// Unblocks ``accept()``, and makes the port refuse further connections.
    func stop() {
        shutdown(descriptor, CInt(SHUT_RDWR))
    }
}

private func systemAccept(_ descriptor: CInt) -> CInt {
    accept(descriptor, nil, nil)
}
