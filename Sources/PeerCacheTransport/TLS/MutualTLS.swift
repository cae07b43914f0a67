package import Logging
internal import NIOCore
internal import PeerCacheCore

#if TLS
internal import NIOSSL
#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif
#endif

/// What `.mutualTLS` is told: paths of PEM files, and the names that peers may have.
package struct CertificateFiles: Sendable {
    package var certificate: String
    package var key: String
    package var roots: String
    package var names: [String]

    package init(certificate: String, key: String, roots: String, names: [String]) {
        (self.certificate, self.key, self.roots, self.names) = (certificate, key, roots, names)
    }
}

#if TLS

/// TLS 1.3 between peers, both with a certificate: Handshake.md, "TLS".
///
/// Keeps what the files had when they last fitted together.
package final class MutualTLS: Sendable {
    private struct State {
        var contents: Contents
        var context: NIOSSLContext
        /// The last one that was logged.
        var problem: String?
    }
    private let files: CertificateFiles
    private let names: CertificateNames
    private let logger: Logger
    private let period: Duration
    private let state: Lock<State>

    /// Reads the files.
    /// - Parameter period: how often ``follow()`` reads them anew.
    /// - Throws: ``SecurityConfigurationError`` when one cannot be read or they do not fit together.
    package init(
        _ files: CertificateFiles, logger: Logger, lookingEvery period: Duration = .seconds(10)
    ) throws(SecurityConfigurationError) {
        self.files = files
        self.period = period
        self.logger = logger
        names = try CertificateNames(files.names)
        let contents = try Contents(files)
        state = Lock(State(contents: contents, context: try contents.context(files, logger)))
    }

    /// Looks at the files until cancelled. Not at each new connection: reading may take long, and these begin on event loops.
    package func follow() async {
        while (try? await ClusterClock.sleep(for: period)) != nil { refresh() }
    }

    /// Takes in what has changed; open connections go on. What does not fit together may be half written, and the next look finds the rest.
    private func refresh() {
        do throws(SecurityConfigurationError) {
            let contents = try Contents(files)
            guard contents != state.withLock({ $0.contents }) else { return }
            let context = try contents.context(files, logger)
            state.withLock { $0 = State(contents: contents, context: context) }
            logger.info("new connections use the renewed certificate files", metadata: ["peercache.file": "\(files.certificate)"])
        } catch {
            let isNew = state.withLock { state in
                defer { state.problem = error.message }
                return state.problem != error.message
            }
            if isNew {
                logger.warning(
                    "the certificate files have changed, and the old ones stay in use", metadata: [LogKey.error.rawValue: "\(error)"])
            }
        }
    }

    /// From here on everything that the channel sends is encrypted, and nothing passes that does not come from a peer with an accepted certificate.
    /// Add the handler of the frames behind it. Event loop only.
    /// - Parameter mayAgree: whether a listener may do a key agreement now with somebody at this IP address.
    func secure(_ channel: any Channel, isDialer: Bool, mayAgree: @escaping (String) -> Bool = { _ in true }) throws {
        let context = state.withLock { $0.context }
        let pipeline = channel.pipeline.syncOperations
        try pipeline.addHandler(TLSPreface(isDialer: isDialer, mayAgree: mayAgree))
        // Names are compared behind it, as both sides have to, and peers are dialled by address.
        if isDialer {
            try pipeline.addHandler(NIOSSLClientHandler(context: context, serverHostname: nil))
        } else {
            try pipeline.addHandler(NIOSSLServerHandler(context: context))
        }
        try pipeline.addHandler(CertificateGate(names: names, isDialer: isDialer))
    }
}

/// What the three files have.
private struct Contents: Equatable {
    let certificate: [UInt8], key: [UInt8], roots: [UInt8]

    init(_ files: CertificateFiles) throws(SecurityConfigurationError) {
        certificate = try Self.read(files.certificate, "the certificate")
        key = try Self.read(files.key, "the private key")
        roots = try Self.read(files.roots, "the root certificates")
    }

    private static func read(_ path: String, _ what: String) throws(SecurityConfigurationError) -> [UInt8] {
        let bytes: [UInt8]
        // The PEM parser skips a block whose first line begins with a byte-order mark. Concatenated files can have several marks.
        do { bytes = try SmallFile.readText(path).replacing("\u{FEFF}".utf8, with: []) } catch {
            throw SecurityConfigurationError(
                message: "security: \(what) in \"\(path)\" cannot be read (\(error)); write the path of a PEM file")
        }
        guard !bytes.isEmpty else {
            throw SecurityConfigurationError(message: "security: \(what) should be in \"\(path)\", which is empty")
        }
        return bytes
    }

    /// An authority, marked as one that may vouch for servers and clients by itself. Without that mark a chain has to end at a certificate that has
    /// signed itself, and the file may have only the authority in between that signs for peers, as cert-manager's `ca.crt` does.
    private static func anchor(_ certificate: NIOSSLCertificate) throws -> NIOSSLCertificate {
        let bytes = try certificate.toDERBytes()
        // A peer's own certificate in the file must not let that peer sign for others.
        guard isAuthority(bytes) else { return certificate }
        // What `openssl x509 -addtrust serverAuth -addtrust clientAuth` writes.
        let purposes: [UInt8] = [1, 2].flatMap { [0x06, 0x08, 0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, $0] }
        let trusted = Data(bytes + [0x30, 0x16, 0x30, 0x14] + purposes).base64EncodedString(options: [
            .lineLength64Characters, .endLineWithLineFeed,
        ])
        let text = "-----BEGIN TRUSTED CERTIFICATE-----\n\(trusted)\n-----END TRUSTED CERTIFICATE-----\n"
        return try NIOSSLCertificate.fromPEMBytes(Array(text.utf8)).first ?? certificate
    }

    /// Whether the basic constraints (2.5.29.19) say so.
    private static func isAuthority(_ certificate: [UInt8]) -> Bool {
        guard let name = certificate.firstRange(of: [0x06, 0x03, 0x55, 0x1d, 0x13]) else { return false }
        var rest = certificate[name.upperBound...]
        let yes: [UInt8] = [0x01, 0x01, 0xff]
        if rest.starts(with: yes) { rest = rest.dropFirst(yes.count) }  // that they are critical
        // In a sequence in a string of bytes, each with two bytes in front.
        return rest.dropFirst(4).starts(with: yes)
    }

    func context(_ files: CertificateFiles, _ logger: Logger) throws(SecurityConfigurationError) -> NIOSSLContext {
        func parse<Parsed>(_ what: String, _ path: String, _ body: () throws -> Parsed) throws(SecurityConfigurationError) -> Parsed {
            do { return try body() } catch {
                throw SecurityConfigurationError(message: "security: \"\(path)\" has no \(what) in PEM format (\(error))")
            }
        }
        let chain = try parse("certificate", files.certificate) { try NIOSSLCertificate.fromPEMBytes(self.certificate) }
        let anchors = try parse("root certificates", files.roots) { try NIOSSLCertificate.fromPEMBytes(self.roots).map(Self.anchor) }
        let signer = try parse("private key without a password", files.key) { try NIOSSLPrivateKey(bytes: self.key, format: .pem) }
        // For both directions: what differs between them is in the handlers.
        var configuration = TLSConfiguration.makeServerConfigurationWithMTLS(
            certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(signer), trustRoots: .certificates(anchors))
        configuration.minimumTLSVersion = .tlsv13
        // Frames have a goodbye of their own, so a channel that closes need not wait for that of TLS, which a silent peer never sends.
        configuration.shutdownTimeout = .zero
        let context: NIOSSLContext
        do { context = try NIOSSLContext(configuration: configuration) } catch {
            throw SecurityConfigurationError(
                message: "security: the key in \"\(files.key)\" is not that of \"\(files.certificate)\" (\(error))")
        }
        if let leaf = chain.first, leaf.notValidAfter < Int(Date().timeIntervalSince1970) {
            logger.warning("this peer's certificate has expired, so others refuse it", metadata: ["peercache.file": "\(files.certificate)"])
        }
        return context
    }
}

#else

/// Without the trait there is nothing to encrypt with.
package final class MutualTLS: Sendable {
    package init(
        _ files: CertificateFiles, logger: Logger, lookingEvery period: Duration = .seconds(10)
    ) throws(SecurityConfigurationError) {
        throw SecurityConfigurationError(
            message:
                "security: .mutualTLS needs the package's trait TLS: .package(name: \"PeerCache\", …, traits: [\"TLS\"]), or --traits TLS")
    }

    package func follow() async {}
    func secure(_ channel: any Channel, isDialer: Bool, mayAgree: @escaping (String) -> Bool = { _ in true }) throws {}
}

#endif
