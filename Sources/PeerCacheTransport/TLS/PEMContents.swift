#if TLS
internal import Logging
internal import NIOCore
internal import NIOSSL

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// The contents of the three PEM files, which are compared to detect a renewal.
struct PEMContents: Equatable {
    /// The pieces of DER that are needed to recognize a CA certificate and to mark it as trusted.
    private enum DER {
        static let booleanTrue: [UInt8] = [0x01, 0x01, 0xff]
        /// The size of the tag and the length of a short value.
        static let headerBytes = 2
        /// The object identifier 2.5.29.19.
        static let basicConstraints: [UInt8] = [0x06, 0x03, 0x55, 0x1d, 0x13]
        /// The object identifier 1.3.6.1.5.5.7.3.1.
        static let serverAuthentication: [UInt8] = [0x06, 0x08, 0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01]
        /// The object identifier 1.3.6.1.5.5.7.3.2.
        static let clientAuthentication: [UInt8] = [0x06, 0x08, 0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x02]
        /// The headers of the two nested sequences that enclose the trusted purposes.
        static let trustHeaders: [UInt8] = [0x30, 0x16, 0x30, 0x14]
        /// The bytes that `openssl x509 -addtrust serverAuth -addtrust clientAuth` appends to a certificate.
        static let trustSettings = trustHeaders + serverAuthentication + clientAuthentication
    }

    let certificate: [UInt8]
    let key: [UInt8]
    let roots: [UInt8]

    init(_ files: CertificateFiles) throws(SecurityConfigurationError) {
        certificate = try Self.read(files.certificate, describedAs: "the certificate")
        key = try Self.read(files.key, describedAs: "the private key")
        roots = try Self.read(files.roots, describedAs: "the root certificates")
    }

    private static func read(_ path: String, describedAs subject: String) throws(SecurityConfigurationError) -> [UInt8] {
        let bytes: [UInt8]
        // Remove all byte-order marks, because the PEM parser skips a block that begins with one. Concatenated files can have several.
        do {
            bytes = try SmallFile.readText(path).replacing("\u{FEFF}".utf8, with: [])
        } catch {
            throw SecurityConfigurationError(
                tlsProblem: "\(subject) in \"\(path)\" cannot be read (\(error)); specify the path of a PEM file",
                path: path
            )
        }
        guard !bytes.isEmpty else {
            throw SecurityConfigurationError(tlsProblem: "\(subject) should be in \"\(path)\", which is empty", path: path)
        }
        return bytes
    }

    /// Marks a CA certificate as a trust anchor for servers and clients. This is needed because the roots file may contain only an
    /// intermediate CA, as cert-manager's `ca.crt` does. Without the mark, TLS accepts only chains that end in a self-signed certificate.
    private static func anchor(_ certificate: NIOSSLCertificate) throws -> NIOSSLCertificate {
        let bytes = try certificate.toDERBytes()
        // Do not mark a leaf certificate as a trust anchor, because its holder could then sign certificates for others.
        guard isAuthority(bytes) else { return certificate }
        let trusted = Data(bytes + DER.trustSettings).base64EncodedString(options: [.lineLength64Characters, .endLineWithLineFeed])
        let text = "-----BEGIN TRUSTED CERTIFICATE-----\n\(trusted)\n-----END TRUSTED CERTIFICATE-----\n"
        return try NIOSSLCertificate.fromPEMBytes(Array(text.utf8)).first ?? certificate
    }

    /// Whether the basic constraints extension (2.5.29.19) marks the certificate as a CA.
    private static func isAuthority(_ certificate: [UInt8]) -> Bool {
        guard let identifier = certificate.firstRange(of: DER.basicConstraints) else { return false }
        var rest = certificate[identifier.upperBound...]
        // Skip the extension's `critical` flag.
        if rest.starts(with: DER.booleanTrue) {
            rest = rest.dropFirst(DER.booleanTrue.count)
        }
        // The CA flag is nested in an OCTET STRING and then a SEQUENCE. Skip both headers.
        return rest.dropFirst(2 * DER.headerBytes).starts(with: DER.booleanTrue)
    }

    /// Runs a parser, and turns its failure into an error that names the file.
    private static func parse<Parsed>(
        _ subject: String,
        in path: String,
        using parser: () throws -> Parsed
    ) throws(SecurityConfigurationError) -> Parsed {
        do {
            return try parser()
        } catch {
            throw SecurityConfigurationError(tlsProblem: "\"\(path)\" has no \(subject) in PEM format (\(error))", path: path)
        }
    }

    /// Parses the contents into a TLS context, and logs a warning if the certificate has expired. `files` supplies the paths for messages.
    func makeContext(files: CertificateFiles, logger: Logger) throws(SecurityConfigurationError) -> NIOSSLContext {
        let chain = try Self.parse("certificate", in: files.certificate) {
            try NIOSSLCertificate.fromPEMBytes(self.certificate)
        }
        let anchors = try Self.parse("root certificates", in: files.roots) {
            try NIOSSLCertificate.fromPEMBytes(self.roots).map(Self.anchor)
        }
        let privateKey = try Self.parse("private key without a password", in: files.key) {
            try NIOSSLPrivateKey(bytes: self.key, format: .pem)
        }

        // Dialers and listeners share this configuration, and differ only in their handlers.
        var configuration = TLSConfiguration.makeServerConfigurationWithMTLS(
            certificateChain: chain.map { .certificate($0) },
            privateKey: .privateKey(privateKey),
            trustRoots: .certificates(anchors)
        )
        configuration.minimumTLSVersion = .tlsv13
        // Do not wait for a TLS close notification, because an unresponsive peer never sends one. Our protocol has its own goodbye.
        configuration.shutdownTimeout = .zero

        let context: NIOSSLContext
        do {
            context = try NIOSSLContext(configuration: configuration)
        } catch {
            throw SecurityConfigurationError(
                tlsProblem: "the key in \"\(files.key)\" does not match the certificate in \"\(files.certificate)\" (\(error))",
                path: files.key
            )
        }
        if let leaf = chain.first, leaf.notValidAfter < Int(Date().timeIntervalSince1970) {
            logger.warning(
                "This peer's certificate has expired; other peers will reject it",
                metadata: ["peercache.file": "\(files.certificate)"]
            )
        }
        return context
    }
}
#endif
