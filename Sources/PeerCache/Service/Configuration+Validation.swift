internal import PeerCacheEngine
internal import NIOPosix

/// Checks that each setting has an allowed value. The first invalid setting is reported, together with the values that it allows.
extension CachePeerConfiguration {
    static let memoryBytesMin = 2 * mebibyte

    private static let mebibyte = 1 << 20
    private static let gibibyte = 1 << 30
    /// Messages do not round sizes up to this one, because they may be close to `memoryBytesMin`.
    private static let exactSizeMax = 16 * mebibyte

    private static let clusterBytesRange = 1...128
    private static let identityTextBytesMax = 64
    private static let portMax = Int(UInt16.max)
    private static let transferRateRange = (64 * 1024)...(16 * gibibyte)
    private static let peerCountRange = 1...65_535

    private static let requestTimeoutMin = Duration.milliseconds(10)
    private static let requestTimeoutMax = Duration.seconds(60)
    private static let leaveGraceMax = Duration.seconds(300)
    private static let handOverTimeoutMax = Duration.seconds(600)
    private static let strictResetMin = Duration.seconds(1)
    private static let strictResetMax = Duration.hours(24)

    /// Checks all settings except `discovery`, the secrets and the certificates, which are checked while they are converted.
    func validateSettings(ceiling: MemoryCeiling) throws(PeerCacheError) {
        try validateClusterName()
        try validateBindAddress()
        try validateAdvertisedAddress()
        try validateMemory(ceiling: ceiling)
        try validateLimits()
        try validateIdentity()
        try validateTimeouts()
        try validateReplication()
        try validateCertificatePaths()
        try admin?.validate()
        try validateRegions()
        try validateEventLoopGroup()
    }

    /// Checks that a peer whose `security` is not set can be reached only from this machine.
    func validateBindingWithoutSecurity() throws(PeerCacheError) {
        try check(
            bind.isLoopback,
            property: "security",
            value: "not set, while bind.host \"\(bind.host)\" is not a loopback address",
            advice: "use .sharedSecret(…) with 32 random bytes that all peers share, .mutualTLS(…), or .insecure on a trusted network"
        )
    }

    // MARK: The settings

    private func validateClusterName() throws(PeerCacheError) {
        let byteCount = cluster.utf8.count
        try check(
            Self.clusterBytesRange.contains(byteCount),
            property: "cluster",
            value: "\(byteCount) bytes long",
            advice: "use a name of \(Self.clusterBytesRange) bytes of UTF-8"
        )
    }

    private func validateBindAddress() throws(PeerCacheError) {
        try check(!bind.host.isEmpty, property: "bind.host", value: "empty", advice: "use an IP address, for example \"0.0.0.0\"")
        try check(
            PeerAddress.isHost(bind.host),
            property: "bind.host",
            value: Settings.quoted(bind.host),
            advice: "use a name or an IP address, without brackets or a port"
        )
        try check(
            (0...Self.portMax).contains(bind.port),
            property: "bind.port",
            value: bind.port,
            advice: "use 0 (the system chooses) or 1...\(Self.portMax)"
        )
    }

    private func validateAdvertisedAddress() throws(PeerCacheError) {
        guard let advertise else { return }
        try check(
            !advertise.host.isEmpty,
            property: "advertise.host",
            value: "empty",
            advice: "use the address that other peers dial, or leave `advertise` nil",
            commandLineAdvice: "use the address that other peers dial, or leave the option out"
        )
        try check(
            PeerAddress.isHost(advertise.host),
            property: "advertise.host",
            value: Settings.quoted(advertise.host),
            advice: "use a name or an IP address, without brackets or a port"
        )
        // Normalize the address, so that other spellings of a wildcard, such as "0::0", are also rejected.
        let ip = (try? SocketAddress(ipAddress: advertise.host, port: 0))?.ipAddress
        try check(
            ip != "0.0.0.0" && ip != "::",
            property: "advertise.host",
            value: "\"\(advertise.host)\", which peers cannot connect to",
            advice: "use the address at which other peers reach this one, or leave `advertise` nil",
            commandLineAdvice: "use the address at which other peers reach this one, or leave the option out"
        )
        try check(
            (0...Self.portMax).contains(advertise.port),
            property: "advertise.port",
            value: advertise.port,
            advice: "use 0 (the bound port) or 1...\(Self.portMax)"
        )
    }

    private func validateMemory(ceiling: MemoryCeiling) throws(PeerCacheError) {
        try check(
            memory.bytes >= Self.memoryBytesMin,
            property: "memory",
            value: describeSize(memory.bytes),
            advice: "use at least \(describeSize(Self.memoryBytesMin)), for example .megabytes(2)",
            commandLineAdvice: "use at least \(describeSize(Self.memoryBytesMin)), for example 64MB"
        )
        try check(
            memory.bytes <= ceiling.bytes,
            property: "memory",
            value: describeSize(memory.bytes),
            advice:
                "this process is limited to \(describeSize(ceiling.bytes)) (\(ceiling.source)); use less, and leave room for the application"
        )
    }

    private func validateLimits() throws(PeerCacheError) {
        try checkRange(of: "limits.valueBytesMax", value: limits.valueBytesMax, allowed: 1...WireLimits.valueBytesCeiling)
        try checkRange(of: "limits.requestsPerPeerMax", value: limits.requestsPerPeerMax, allowed: 1...1_000_000)
        try checkRange(of: "limits.loadsMax", value: limits.loadsMax, allowed: 1...1_000_000)
        try checkRange(of: "limits.observersMax", value: limits.observersMax, allowed: 0...4096)
    }

    /// Checks this peer's role and what it announces about itself.
    private func validateIdentity() throws(PeerCacheError) {
        if role == .observer, case .none = discovery.kind {
            throw PeerCacheError(
                .invalidConfiguration,
                "discovery is .none; an observer needs discovery, because peers do not connect to it"
            )
        }
        try checkRange(of: "identity.weight", value: identity.weight, allowed: 0...1000)
        for (name, text) in [("name", identity.name), ("zone", identity.zone), ("region", identity.region)] {
            try check(
                text.utf8.count <= Self.identityTextBytesMax,
                property: "identity.\(name)",
                value: "\(text.utf8.count) bytes long",
                advice: "use at most \(Self.identityTextBytesMax) bytes of UTF-8"
            )
        }
    }

    private func validateTimeouts() throws(PeerCacheError) {
        let requestTimeoutRange = Self.requestTimeoutMin...Self.requestTimeoutMax
        try check(
            requestTimeoutRange.contains(requestTimeout),
            property: "requestTimeout",
            value: requestTimeout,
            advice: "use \(Self.requestTimeoutMin.millisecondsRoundedUp) ms...\(Self.requestTimeoutMax.components.seconds) s"
        )

        try checkRange(of: "leaveGrace", value: leaveGrace, limit: Self.leaveGraceMax)
        try checkRange(of: "handOverTimeout", value: handOverTimeout, limit: Self.handOverTimeoutMax)
    }

    private func validateReplication() throws(PeerCacheError) {
        let rates = Self.transferRateRange
        try check(
            rates.contains(transferRate.bytes),
            property: "transferRate",
            value: "\(transferRate.bytes) bytes",
            advice: "use \(rates.lowerBound) bytes...\(describeSize(rates.upperBound)), for example .megabytes(32)"
        )

        if let minimumPeers {
            try check(
                Self.peerCountRange.contains(minimumPeers),
                property: "minimumPeers",
                value: minimumPeers,
                advice: "use \(Self.peerCountRange), or nil"
            )
        }
        if let strictResetAfter {
            let range = Self.strictResetMin...Self.strictResetMax
            try check(
                range.contains(strictResetAfter),
                property: "strictResetAfter",
                value: strictResetAfter,
                advice: "use \(Self.strictResetMin.components.seconds) s...\(describeHours(Self.strictResetMax)), or nil"
            )
        }
    }

    /// Rejects PEM data in place of a path. Otherwise the error about the missing file would quote the private key.
    private func validateCertificatePaths() throws(PeerCacheError) {
        guard case .mutualTLS(let certificate, let key, let roots, _) = security?.kind else { return }
        for (name, path) in [("certificate", certificate), ("key", key), ("roots", roots)] where path.contains("-----BEGIN") {
            let text = ": \(name) contains PEM data; write the data to a file and give its path"
            throw PeerCacheError(.invalidConfiguration, SettingProblem(property: "security", text: text))
        }
    }

    private func validateEventLoopGroup() throws(PeerCacheError) {
        try check(
            ClientBootstrap(validatingGroup: eventLoopGroup) != nil || eventLoopGroup is any SimulatedEventLoop,
            property: "eventLoopGroup",
            value: "a \(type(of: eventLoopGroup))",
            advice: "use a MultiThreadedEventLoopGroup of NIOPosix"
        )
    }

    // MARK: Reporting an invalid setting

    private func checkRange(of property: String, value: Int, allowed: ClosedRange<Int>) throws(PeerCacheError) {
        try check(allowed.contains(value), property: property, value: value, advice: "use \(allowed)")
    }

    private func checkRange(of property: String, value: Duration, limit: Duration) throws(PeerCacheError) {
        let allowed = Duration.zero...limit
        try check(allowed.contains(value), property: property, value: value, advice: "use 0...\(limit.components.seconds) s")
    }

    private func describeHours(_ duration: Duration) -> String {
        let hours: Int = TimeSpan(duration) / TimeSpan(Duration.hours(1))
        return "\(hours) h"
    }

    /// Formats a size for an error message.
    private func describeSize(_ bytes: some BinaryInteger) -> String {
        let count = Int(clamping: bytes)
        if count > 0, count.isMultiple(of: Self.gibibyte) {
            return "\(count / Self.gibibyte) GiB"
        }
        if count > 0, count.isMultiple(of: Self.mebibyte) {
            return "\(count / Self.mebibyte) MiB"
        }
        return count > Self.exactSizeMax ? "about \(count / Self.mebibyte) MiB" : "\(count) bytes"
    }

    private func check(
        _ isValid: Bool,
        property: String,
        value: Any,
        advice: String,
        commandLineAdvice: String? = nil
    ) throws(PeerCacheError) {
        if !isValid {
            let problem = SettingProblem(property: property, value: value, advice: advice, commandLineAdvice: commandLineAdvice)
            throw PeerCacheError(.invalidConfiguration, problem)
        }
    }
}
