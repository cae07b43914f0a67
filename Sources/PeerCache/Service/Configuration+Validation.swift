internal import PeerCacheEngine
internal import NIOPosix

extension CachePeerConfiguration {
    static let memoryBytesMin = 2 * mebibyte

    private static let mebibyte = 1 << 20
    private static let gibibyte = 1 << 30
    private static let transferRateRange = (64 * 1024)...(16 * gibibyte)
    /// The largest cluster size that was tested.
    private static let fullMeshMax = 1_000

    /// The memory for each queue of changes that wait for the tier or for another region.
    var outboxBytes: Int {
        let share = min(memory.bytes / 16, 16 * Self.mebibyte)
        return max(Self.mebibyte, share)
    }

    /// Validates all settings and derives the components' configurations. An error names the property, its value and the allowed values.
    func validated(me: PeerID, ceiling: MemoryCeiling = .current()) throws(PeerCacheError) -> ValidatedConfiguration {
        try validateCluster()
        try validateMemory(ceiling: ceiling)
        try validateLimits()
        try validateIdentity()
        try validateTimeouts()
        try validateReplication()
        try admin?.validate()
        try validateRegions()
        try validateEventLoopGroup()

        let source = try discovery.source()
        let security = try handshakeSecurity()
        do throws(SecurityConfigurationError) {
            return try deriveSettings(me: me, security: security, source: source)
        } catch {
            if let problem = error.settingProblem {
                throw PeerCacheError(.invalidConfiguration, problem)
            }
            throw PeerCacheError(.invalidConfiguration, error.message)
        }
    }

    // MARK: Checking the settings

    /// Checks the cluster's name and this peer's addresses.
    private func validateCluster() throws(PeerCacheError) {
        let clusterBytes = cluster.utf8.count
        try check(1...128 ~= clusterBytes, "cluster", "\(clusterBytes) bytes long", "use a name of 1...128 bytes of UTF-8")
        try check(!bind.host.isEmpty, "bind.host", "empty", "use an IP address, for example \"0.0.0.0\"")
        try check(PeerAddress.isHost(bind.host), "bind.host", "\"\(bind.host)\"", "use a name or an IP address, without brackets or a port")
        try check(0...65_535 ~= bind.port, "bind.port", bind.port, "use 0 (the system chooses) or 1...65535")
        if let advertise {
            try check(
                !advertise.host.isEmpty,
                "advertise.host",
                "empty",
                "use the address that other peers dial, or leave `advertise` nil",
                onCommandLine: "use the address that other peers dial, or leave the option out"
            )
            try check(
                PeerAddress.isHost(advertise.host),
                "advertise.host",
                "\"\(advertise.host)\"",
                "use a name or an IP address, without brackets or a port"
            )
            // Normalize the address, so that other spellings of a wildcard, such as "0::0", are also rejected.
            let ip = (try? SocketAddress(ipAddress: advertise.host, port: 0))?.ipAddress
            try check(
                ip != "0.0.0.0" && ip != "::",
                "advertise.host",
                "\"\(advertise.host)\", which peers cannot connect to",
                "use the address at which other peers reach this one, or leave `advertise` nil",
                onCommandLine: "use the address at which other peers reach this one, or leave the option out"
            )
            try check(0...65_535 ~= advertise.port, "advertise.port", advertise.port, "use 0 (the bound port) or 1...65535")
        }
    }

    private func validateMemory(ceiling: MemoryCeiling) throws(PeerCacheError) {
        try check(
            memory.bytes >= Self.memoryBytesMin,
            "memory",
            describeSize(memory.bytes),
            "use at least \(describeSize(Self.memoryBytesMin)), for example .megabytes(2)",
            onCommandLine: "use at least \(describeSize(Self.memoryBytesMin)), for example 64MB"
        )
        try check(
            memory.bytes <= ceiling.bytes,
            "memory",
            describeSize(memory.bytes),
            "this process is limited to \(describeSize(ceiling.bytes)) (\(ceiling.source)); use less, and leave room for the application"
        )
    }

    private func validateLimits() throws(PeerCacheError) {
        try check(
            1...WireLimits.valueBytesCeiling ~= limits.valueBytesMax,
            "limits.valueBytesMax",
            limits.valueBytesMax,
            "use 1...\(WireLimits.valueBytesCeiling)"
        )
        try check(1...1_000_000 ~= limits.requestsPerPeerMax, "limits.requestsPerPeerMax", limits.requestsPerPeerMax, "use 1...1000000")
        try check(1...1_000_000 ~= limits.loadsMax, "limits.loadsMax", limits.loadsMax, "use 1...1000000")
        try check(0...4096 ~= limits.observersMax, "limits.observersMax", limits.observersMax, "use 0...4096")
    }

    /// Checks this peer's role and what it announces about itself.
    private func validateIdentity() throws(PeerCacheError) {
        if role == .observer, case .none = discovery.kind {
            throw PeerCacheError(
                .invalidConfiguration,
                "discovery is .none; an observer needs discovery, because peers do not connect to it"
            )
        }
        try check(0...1000 ~= identity.weight, "identity.weight", identity.weight, "use 0...1000")
        for (name, text) in [("name", identity.name), ("zone", identity.zone), ("region", identity.region)] {
            try check(text.utf8.count <= 64, "identity.\(name)", "\(text.utf8.count) bytes long", "use at most 64 bytes of UTF-8")
        }
    }

    private func validateTimeouts() throws(PeerCacheError) {
        try check(
            requestTimeout >= .milliseconds(10) && requestTimeout <= .seconds(60),
            "requestTimeout",
            requestTimeout,
            "use 10 ms...60 s"
        )
        try check(isolationTimeout >= .zero && isolationTimeout <= .seconds(86_400), "isolationTimeout", isolationTimeout, "use 0...24 h")
        try check(leaveGrace >= .zero && leaveGrace <= .seconds(300), "leaveGrace", leaveGrace, "use 0...300 s")
        try check(handOverTimeout >= .zero && handOverTimeout <= .seconds(600), "handOverTimeout", handOverTimeout, "use 0...600 s")
    }

    private func validateReplication() throws(PeerCacheError) {
        try check(
            Self.transferRateRange.contains(transferRate.bytes),
            "transferRate",
            "\(transferRate.bytes) bytes",
            "use 65536 bytes...16 GiB, for example .megabytes(32)"
        )

        if let minimumPeers {
            try check(1...65_535 ~= minimumPeers, "minimumPeers", minimumPeers, "use 1...65535, or nil")
        }
        if let strictResetAfter {
            try check(
                strictResetAfter >= .seconds(1) && strictResetAfter <= .seconds(86_400),
                "strictResetAfter",
                strictResetAfter,
                "use 1 s...24 h, or nil"
            )
        }
    }

    private func validateEventLoopGroup() throws(PeerCacheError) {
        try check(
            ClientBootstrap(validatingGroup: eventLoopGroup) != nil || eventLoopGroup is any SimulatedEventLoop,
            "eventLoopGroup",
            "a \(type(of: eventLoopGroup))",
            "use a MultiThreadedEventLoopGroup of NIOPosix"
        )
    }

    // MARK: Deriving the components' settings

    private func deriveSettings(
        me: PeerID,
        security: HandshakeSecurity,
        source: DiscoverySource?
    ) throws(SecurityConfigurationError) -> ValidatedConfiguration {
        let hashKey = try HashKey(hashKey, security: security, cluster: cluster)
        let nearCacheBytes = memory.bytes / 8
        let bufferBytes = memory.bytes / 8
        let storeBytes = memory.bytes - nearCacheBytes - bufferBytes
        let valueBytesMax = min(limits.valueBytesMax, storeBytes / 8)

        var transport = try makeTransport(me: me, security: security, hashKey: hashKey)
        transport.discovery = source
        applyLimits(to: &transport, valueBytesMax: valueBytesMax)

        var replica = ReplicaConfiguration()
        replica.transferBytesPerSecond = transferRate.bytes

        // Strict caches require `minimumPeers`. If it is nil, pass a count that is never reached, so that they never become available.
        var voters = VoterConfiguration(minimumPeers: minimumPeers ?? .max)
        voters.resetAfter = strictResetAfter

        return ValidatedConfiguration(
            hashKey: hashKey,
            transport: transport,
            storeBytes: storeBytes,
            valueBytesMax: valueBytesMax,
            replica: replica,
            voters: voters
        )
    }

    private func makeTransport(
        me: PeerID,
        security: HandshakeSecurity,
        hashKey: HashKey
    ) throws(SecurityConfigurationError) -> TransportConfiguration {
        let handshake = try HandshakeConfiguration(
            cluster: cluster,
            security: security,
            me: me,
            role: role == .observer ? .observer : .peer,
            versions: 1...maxProtocolVersion
        )
        var transport = TransportConfiguration(
            handshake: handshake,
            settings: SettingsFingerprint(hashKey: hashKey.fingerprint),
            bind: PeerAddress(host: bind.host, port: UInt16(bind.port)),
            record: makeMemberRecord(me: me),
            group: eventLoopGroup,
            logger: logger
        )
        if case .mutualTLS(let certificate, let key, let roots, let names) = self.security?.kind {
            let files = CertificateFiles(certificate: certificate, key: key, roots: roots, names: names)
            transport.tls = try MutualTLS(files, logger: logger)
        }
        transport.developmentScope = developmentScope?.fingerprint
        transport.fallbackPortCount = fallbackPortCount
        transport.advertisedHost = advertise?.host
        transport.advertisedPort = advertise.flatMap { $0.port == 0 ? nil : UInt16($0.port) }
        transport.otherRegions = foreignRegions ?? Set(otherRegions.keys)
        transport.gossip = makeGossipConfiguration()
        return transport
    }

    private func makeMemberRecord(me: PeerID) -> MemberRecord {
        var record = MemberRecord(id: me, address: PeerAddress(host: bind.host, port: 0))
        record.name = identity.name
        record.zone = identity.zone
        record.region = identity.region
        record.weight = UInt16(identity.weight)
        record.versionHigh = maxProtocolVersion
        return record
    }

    private func makeGossipConfiguration() -> GossipConfiguration {
        var gossip = GossipConfiguration(profile: failureDetection.profile)
        gossip.isObserver = role == .observer
        gossip.expectsOwnAddressInDiscovery = discovery.isDNS && role == .peer
        gossip.expectsOtherClustersInDiscovery = isInDevelopmentMode
        // Connect to every peer, because any peer can own the key of a call.
        gossip.fullMeshMax = Self.fullMeshMax
        return gossip
    }

    private func applyLimits(to transport: inout TransportConfiguration, valueBytesMax: Int) {
        transport.observersMax = limits.observersMax
        transport.limits.valueBytesMax = valueBytesMax
        // This limit is per connection. 1 MiB is enough for fifty callers with 10 kB values, including replication.
        transport.limits.outboundBytesMax = max(memory.bytes / 16, 2 * valueBytesMax, Self.mebibyte)
        // Limit the large values in transit. Raising these limits with `memory` would only leave more values waiting.
        transport.limits.largeBytesMax = 2 * valueBytesMax
        transport.limits.assemblyBytesMax = 3 * valueBytesMax
        transport.limits.requestsMax = limits.requestsPerPeerMax
    }

    private func handshakeSecurity() throws(PeerCacheError) -> HandshakeSecurity {
        switch security?.kind {
        // With TLS, the peer is already authenticated, so PeerCache's own handshake needs no secret.
        case .insecure, .mutualTLS:
            return .insecure
        case .sharedSecret(let secret, let accepting):
            do {
                var accepted: [ClusterSecret] = []
                for text in accepting {
                    accepted.append(try ClusterSecret(text))
                }
                return .sharedSecret(try KeyRing(current: ClusterSecret(secret), accepting: accepted))
            } catch {
                throw PeerCacheError(.invalidConfiguration, error.message)
            }
        case nil:
            try check(
                bind.isLoopback,
                "security",
                "not set, while bind.host \"\(bind.host)\" is not a loopback address",
                "use .sharedSecret(…) with 32 random bytes that all peers share, .mutualTLS(…), or .insecure on a trusted network"
            )
            return .insecure
        }
    }

    /// Formats a size for an error message. Sizes up to 16 MiB are not rounded, because they may be close to the minimum of 2 MiB.
    private func describeSize(_ bytes: some BinaryInteger) -> String {
        let count = Int(clamping: bytes)
        if count > 0, count.isMultiple(of: Self.gibibyte) {
            return "\(count / Self.gibibyte) GiB"
        }
        if count > 0, count.isMultiple(of: Self.mebibyte) {
            return "\(count / Self.mebibyte) MiB"
        }
        return count > 16 * Self.mebibyte ? "about \(count / Self.mebibyte) MiB" : "\(count) bytes"
    }

    private func check(
        _ isValid: Bool,
        _ property: String,
        _ value: Any,
        _ allowed: String,
        onCommandLine commandLineAdvice: String? = nil
    ) throws(PeerCacheError) {
        if !isValid {
            let problem = SettingProblem(property: property, value: value, advice: allowed, commandLineAdvice: commandLineAdvice)
            throw PeerCacheError(.invalidConfiguration, problem)
        }
    }
}
