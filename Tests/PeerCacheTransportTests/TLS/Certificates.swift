import Foundation
import PeerCacheCore
import PeerCacheTransport

/// Generates test certificates with the `openssl` command, in a temporary directory that is deleted with this object.
final class Certificates {
    struct Failed: Error {
        let command: [String]
    }

    static let isPossible = FileManager.default.isExecutableFile(atPath: program)
    private static let program = "/usr/bin/openssl"
    /// Ensures that only one `openssl` process runs at a time. Foundation uses a file descriptor to detect that a child process has exited.
    /// A second process that starts at the same time could inherit that descriptor and keep it open.
    private static let lock = Lock(())

    private let folder = FileManager.default.temporaryDirectory.appending(path: "peercache-\(UUID().uuidString)")

    init(roots: [String] = ["ours", "theirs"]) throws {
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        for root in roots {
            try openssl(
                [
                    "req", "-x509", "-days", "2", "-subj", "/CN=\(root)", "-keyout", path("root-\(root).key"), "-out",
                    path("root-\(root).pem"),
                ]
                    + Self.newKey
            )
        }
    }

    deinit {
        try? FileManager.default.removeItem(at: folder)
    }

    /// Creates an intermediate CA that is signed by one of the roots.
    func makeAuthority(_ name: String, root: String = "ours") throws {
        let key = path("root-\(name).key")
        let request = path("root-\(name).csr")
        let extensions = ["basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign"]
        try openssl(["req", "-subj", "/CN=\(name)", "-keyout", key, "-out", request] + Self.newKey)
        try sign(request, root: root, extensions: extensions, days: 1, as: path("root-\(name).pem"))
    }

    /// The extensions are passed in a file, because LibreSSL, which macOS ships, cannot copy them from the request.
    private func sign(_ request: String, root: String, extensions: [String], days: Int, as certificate: String) throws {
        let extensionFile = certificate + ".extensions"
        try extensions.map { $0 + "\n" }.joined().write(toFile: extensionFile, atomically: false, encoding: .utf8)
        try openssl([
            "x509", "-req", "-in", request, "-CA", path("root-\(root).pem"), "-CAkey", path("root-\(root).key"), "-CAcreateserial",
            "-extfile", extensionFile, "-days", "\(days)", "-out", certificate,
        ])
    }

    /// BoringSSL accepts only named curves, and LibreSSL may write explicit parameters unless it is told otherwise.
    private static let newKey = [
        "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-pkeyopt", "ec_param_enc:named_curve", "-nodes",
    ]

    func path(_ file: String) -> String {
        folder.appending(path: file).path
    }

    /// Creates a peer certificate, replacing any existing one with the same file name.
    /// - Parameter days: The validity period. A negative number creates a certificate that has already expired.
    func make(
        _ file: String,
        name: String = "a.peers.internal",
        root: String = "ours",
        trusting anchor: String = "ours",
        days: Int = 1,
        accepting names: [String] = ["*.peers.internal"]
    ) throws -> CertificateFiles {
        let key = path("\(file).key")
        let request = path("\(file).csr")
        let certificate = path("\(file).pem")
        try openssl(["req", "-subj", "/CN=peer", "-keyout", key, "-out", request] + Self.newKey)
        try sign(request, root: root, extensions: ["subjectAltName=DNS:\(name)"], days: days, as: certificate)
        return CertificateFiles(certificate: certificate, key: key, roots: path("root-\(anchor).pem"), names: names)
    }

    private func openssl(_ arguments: [String]) throws {
        let status = try Self.lock.withLock { _ in
            let process = Process()
            process.executableURL = URL(fileURLWithPath: Self.program)
            process.arguments = arguments
            process.standardError = FileHandle.nullDevice
            try process.run()
            process.waitUntilExit()
            return process.terminationStatus
        }
        guard status == 0 else {
            throw Failed(command: arguments)
        }
    }
}
