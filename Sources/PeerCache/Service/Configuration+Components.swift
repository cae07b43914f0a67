internal import PeerCacheEngine

/// Derives the configurations of a peer's components from its public configuration.
extension CachePeerConfiguration {
    /// The largest cluster size that was tested.
    private static let fullMeshMax = 1_000

    // The transport's buffers are sized in values of the maximum size.
    private static let outboundValuesMin = 2
    private static let largeValuesMax = 2
    private static let assemblyValuesMax = 3

    var memoryBudget: MemoryBudget { MemoryBudget(totalBytes: memory.bytes) }

    /// The port to advertise, or nil to advertise the bound port.
    private var advertisedPort: UInt16? {
        guard let advertise, advertise.port != 0 else { return nil }
        return UInt16(advertise.port)
    }

    /// Validates all settings and derives the components' configurations. An error names the property, its value and the allowed values.
    func validated(me: PeerID, ceiling: MemoryCeiling = .current()) throws(PeerCacheError) -> ValidatedConfiguration {
        try validateSettings(ceiling: ceiling)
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

    private func deriveSettings(
        me: PeerID,
        security: HandshakeSecurity,
        source: DiscoverySource?
    ) throws(SecurityConfigurationError) -> ValidatedConfiguration {
        let hashKey = try HashKey(hashKey, security: security, cluster: cluster)
        let valueBytesMax = min(limits.valueBytesMax, memoryBudget.valueBytesMax)

        var transport = try makeTransport(me: me, security: security, hashKey: hashKey)
        transport.discovery = source
        transport.uncachedDiscovery = discovery.uncachedSource
        // The `OwnershipDriver` decides when a peer that may find an existing cluster takes its weight.
        if source != nil, role == .peer {
            transport.record.weight = 0
        }
        applyLimits(to: &transport, valueBytesMax: valueBytesMax)

        var replica = ReplicaConfiguration()
        replica.transferBytesPerSecond = transferRate.bytes
        // No member owns any slot while a last holder waits for its successor, and its copies must still be usable afterwards.
        replica.ownerlessLimit = max(replica.ownerlessLimit, handOverTimeout)

        // Strict caches require `minimumPeers`. If it is nil, pass a count that is never reached, so that they never become available.
        var voters = VoterConfiguration(minimumPeers: minimumPeers ?? .max)
        voters.resetAfter = strictResetAfter

        return ValidatedConfiguration(
            hashKey: hashKey,
            transport: transport,
            storeBytes: memoryBudget.storeBytes,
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
            role: role == .observer ? .observer : .peer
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
        transport.advertisedPort = advertisedPort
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
        record.configuredWeight = record.weight
        return record
    }

    private func makeGossipConfiguration() -> GossipConfiguration {
        var gossip = GossipConfiguration(profile: failureDetection.profile)
        gossip.isObserver = role == .observer
        gossip.usesTunnels = true
        gossip.expectsOwnAddressInDiscovery = discovery.isDNS && role == .peer
        if case .peers(let addresses) = discovery.kind {
            gossip.fixedListLength = Set(addresses).count
        }
        gossip.expectsOtherClustersInDiscovery = isInDevelopmentMode
        // Connect to every peer, because any peer can own the key of a call.
        gossip.fullMeshMax = Self.fullMeshMax
        return gossip
    }

    private func applyLimits(to transport: inout TransportConfiguration, valueBytesMax: Int) {
        transport.observersMax = limits.observersMax
        transport.limits.valueBytesMax = valueBytesMax
        let callTimeout = max(requestTimeout, CallerOperation.minimumTimeout.duration)
        transport.limits.unresponsiveTimeout = min(transport.limits.unresponsiveTimeout, callTimeout)
        transport.limits.outboundBytesMax = max(memoryBudget.outboundBytes, Self.outboundValuesMin * valueBytesMax)
        // Limit the large values in transit. Raising these limits with `memory` would only leave more values waiting.
        transport.limits.largeBytesMax = Self.largeValuesMax * valueBytesMax
        transport.limits.assemblyBytesMax = Self.assemblyValuesMax * valueBytesMax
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
            try validateBindingWithoutSecurity()
            return .insecure
        }
    }
}
