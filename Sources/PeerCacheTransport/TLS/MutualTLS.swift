package import Logging
internal import NIOCore
internal import PeerCacheCore

#if TLS
internal import NIOSSL
#endif

#if TLS

/// Secures the transport's channels with TLS 1.3, with a certificate on both sides. See handshake.md, "TLS".
///
/// It reloads the certificate files periodically, and keeps using the last set that was valid.
package final class MutualTLS: Sendable {
    private struct State {
        var contents: PEMContents
        var context: NIOSSLContext
        /// The last reload error that was logged, so that it is not logged again.
        var lastError: String?
    }

    private let files: CertificateFiles
    private let names: CertificateNames
    private let logger: Logger
    private let reloadInterval: Duration
    private let state: Lock<State>

    /// Reads the files.
    /// - Parameter period: How often ``reloadPeriodically()`` reloads them.
    /// - Throws: ``SecurityConfigurationError`` if a file cannot be read or the key does not match the certificate.
    package init(
        _ files: CertificateFiles,
        logger: Logger,
        pollingEvery period: Duration = .seconds(10)
    ) throws(SecurityConfigurationError) {
        self.files = files
        self.reloadInterval = period
        self.logger = logger
        names = try CertificateNames(files.names)
        let contents = try PEMContents(files)
        let context = try contents.makeContext(files: files, logger: logger)
        state = Lock(State(contents: contents, context: context))
    }

    /// Reloads the files periodically until cancelled. They are not read for each new connection, because that could block an event loop.
    package func reloadPeriodically() async {
        while true {
            do {
                try await ClusterClock.sleep(for: reloadInterval)
            } catch {
                return
            }
            reload()
        }
    }

    /// Reloads the files if they have changed. Open connections are not affected. If a file is invalid, the next reload tries again,
    /// because the file may have been only partly written.
    private func reload() {
        do throws(SecurityConfigurationError) {
            let contents = try PEMContents(files)
            guard contents != state.withLock({ $0.contents }) else { return }
            let context = try contents.makeContext(files: files, logger: logger)
            state.withLock { $0 = State(contents: contents, context: context) }
            logger.info("Reloaded the certificate files; new connections use them", metadata: ["peercache.file": "\(files.certificate)"])
        } catch {
            let previousError = state.withLock { exchange(&$0.lastError, with: error.message) }
            if previousError != error.message {
                logger.warning(
                    "Failed to reload the changed certificate files; keeping the old ones",
                    metadata: [LogKey.error.rawValue: "\(error)"]
                )
            }
        }
    }

    /// Adds the handlers that encrypt the channel. They drop all inbound data until the remote certificate is accepted. Add the frame
    /// handler after them. Must be called on the event loop.
    /// - Parameter allowsKeyAgreement: The listener's rate limiter. Returns whether a client at this IP address may start a handshake now.
    func secure(_ channel: any Channel, isDialer: Bool, allowsKeyAgreement: @escaping (String) -> Bool = { _ in true }) throws {
        let context = state.withLock { $0.context }
        let pipeline = channel.pipeline.syncOperations
        try pipeline.addHandler(TLSPreface(isDialer: isDialer, allowsKeyAgreement: allowsKeyAgreement))
        // `CertificateGate` replaces NIOSSL's host name check, because peers dial by address and both sides must check names.
        if isDialer {
            try pipeline.addHandler(NIOSSLClientHandler(context: context, serverHostname: nil))
        } else {
            try pipeline.addHandler(NIOSSLServerHandler(context: context))
        }
        try pipeline.addHandler(CertificateGate(names: names, isDialer: isDialer))
    }
}

#else

/// A stub for builds without the `TLS` trait. Its initializer always throws.
package final class MutualTLS: Sendable {
    package init(
        _ files: CertificateFiles,
        logger: Logger,
        pollingEvery period: Duration = .seconds(10)
    ) throws(SecurityConfigurationError) {
        throw SecurityConfigurationError(
            tlsProblem: ".mutualTLS needs the package's TLS trait: .package(name: \"PeerCache\", …, traits: [\"TLS\"]), or --traits TLS",
            commandLineText: "TLS needs the package's TLS trait: build with --traits Node,TLS",
            path: files.certificate
        )
    }

    package func reloadPeriodically() async {}
    func secure(_ channel: any Channel, isDialer: Bool, allowsKeyAgreement: @escaping (String) -> Bool = { _ in true }) throws {}
}

#endif
