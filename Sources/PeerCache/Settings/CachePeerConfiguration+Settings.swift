internal import PeerCacheCore

extension CachePeerConfiguration {
    /// Applies the settings to the defaults.
    /// - Parameter defaultCluster: The cluster's name if the settings have none.
    package init(_ settings: Settings, defaultCluster: String = "peercache") throws(PeerCacheError) {
        try settings.checkLineEndings()
        self.init(cluster: settings.identifier("cluster") ?? defaultCluster)
        logger = settings.logger
        role = try settings.role
        discovery = try settings.discovery
        if let address = try settings.endpoint("bind"), role == .peer {
            bind = address
        }
        advertise = try settings.endpoint("advertise")
        try readSecurity(from: settings)
        if let bytes = try settings.bytes("memory") {
            memory = .bytes(bytes)
        }
        if let bytes = try settings.bytes("valueMax") {
            limits.valueBytesMax = bytes
        }
        settingNames.memory = settings.displayName("memory")
        settingNames.valueBytesMax = settings.displayName("valueMax")
        tier = try settings.tier
        if let address = try settings.endpoint("admin") {
            admin = .init(port: address.port, host: address.host, token: try settings.secret("adminToken", byteOrderMark: .removed))
        }
        release = settings.text("release")
        identity.zone = settings.text("zone") ?? ""
        identity.name = settings.text("name") ?? ""
        identity.region = settings.identifier("region") ?? ""
        otherRegions = try settings.otherRegions
        minimumPeers = try settings.number("minimumPeers", 1...65_535)
    }

    private mutating func readSecurity(from settings: Settings) throws(PeerCacheError) {
        let secret = try settings.secret("secret")
        let accepted = try settings.secret("acceptedSecret")
        let explicitHashKey = try settings.secret("hashKey")
        let certificates = try settings.certificates
        if accepted != nil {
            let name = settings.displayName("acceptedSecretFile")
            guard secret != nil, certificates == nil else {
                throw Settings.configurationError(
                    "\(name) is for rotating a shared secret; use it with \(settings.displayName("secretFile")), without TLS"
                )
            }
            guard explicitHashKey != nil else {
                throw Settings.configurationError(
                    "\(name) needs \(settings.displayName("hashKeyFile")), because keys must stay on their peers when the secret changes; "
                        + "set it to the cluster's first secret, and keep it after the rotation"
                )
            }
        }

        var hashKeyText = explicitHashKey
        if let certificates {
            security = certificates
            // With TLS, the secret serves only as the hash key. Without a hash key, clients could choose keys that all belong to one peer.
            hashKeyText = explicitHashKey ?? secret
        } else if let secret {
            security = .sharedSecret(secret, accepting: [accepted].compactMap { $0 })
        }
        hashKey = hashKeyText.map { Array($0.utf8) }
    }
}

extension Settings {
    fileprivate var role: CachePeerConfiguration.Role {
        get throws(PeerCacheError) {
            switch text("role")?.lowercased() {
            case nil, "peer":
                return .peer
            case "observer", "proxy":
                return .observer
            default:
                throw invalidValueError("role", "expected peer, observer or proxy")
            }
        }
    }

    fileprivate var discovery: CachePeerConfiguration.Discovery {
        get throws(PeerCacheError) {
            switch (text("peers"), text("dns")) {
            case (nil, nil):
                return .none
            case (_?, nil):
                let addresses = list("peers")
                let advice = "expected HOST:PORT,HOST:PORT, where 7600 is the usual port"
                guard !addresses.isEmpty else {
                    throw invalidValueError("peers", advice)
                }
                for address in addresses {
                    _ = try endpoint(address, of: "peers", advice: advice)
                }
                return .peers(addresses)
            case (nil, let name?):
                // Names that begin with an underscore are SRV records, which include the port.
                if name.hasPrefix("_") {
                    let bytesMax = CachePeerConfiguration.Discovery.dnsNameBytesMax
                    guard name.utf8.count <= bytesMax, PeerAddress.isHost(name) else {
                        throw invalidValueError("dns", "expected the name of an SRV record without a port, in at most \(bytesMax) bytes")
                    }
                    return .dns(service: name)
                }
                let address = try endpoint(name, of: "dns", advice: "expected NAME:PORT, or the name of an SRV record beginning with _")
                return .dns(address.host, port: address.port)
            case (_?, _?):
                throw Self.configurationError("both \(displayName("peers")) and \(displayName("dns")) are set; use only one of them")
            }
        }
    }

    fileprivate var tier: CachePeerConfiguration.Tier? {
        get throws(PeerCacheError) {
            let roots = text("tierRoots")
            let isDurable = try flag("tierDurable")
            if let url = text("tier", isSecret: true) {
                var tier = CachePeerConfiguration.Tier.redis(url, roots: roots)
                tier.isDurable = isDurable
                return tier
            }
            guard !isDurable else {
                throw Self.configurationError("\(displayName("tierDurable")) needs a URL in \(displayName("tier"))")
            }
            guard roots == nil else {
                throw Self.configurationError("\(displayName("tierRoots")) needs a rediss:// URL in \(displayName("tier"))")
            }
            return nil
        }
    }

    fileprivate var certificates: CachePeerConfiguration.Security? {
        get throws(PeerCacheError) {
            let names = ["tlsCertificate", "tlsKey", "tlsRoots", "tlsNames"]
            let values = names.compactMap { text($0) }
            guard !values.isEmpty else { return nil }
            if let missing = names.first(where: { text($0) == nil }) {
                throw Self.configurationError(
                    "\(displayName(missing)) is missing: TLS needs all four of " + names.map(displayName).joined(separator: ", ")
                )
            }
            // Reject PEM data in a setting that expects a path. Otherwise a later error about that path would print the private key.
            if let name = names.first(where: { text($0)?.contains("-----BEGIN") == true }) {
                throw Self.configurationError("\(displayName(name)) contains PEM data; write the data to a file and give its path")
            }
            return .mutualTLS(certificate: values[0], key: values[1], roots: values[2], names: list("tlsNames"))
        }
    }

    /// The other regions, parsed from a list with one or more addresses per region, such as `us=a:7600,b:7600,ap=c:7600`.
    fileprivate var otherRegions: [String: CachePeerConfiguration.Discovery] {
        get throws(PeerCacheError) {
            var addresses: [String: [String]] = [:]
            var name = ""
            for part in list("otherRegion") {
                let pair = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(SettingText.trimmingWhitespace)
                if pair.count == 2 {
                    name = pair[0]
                }
                let address = pair.last ?? ""
                let advice = "expected NAME=HOST:PORT, for example us=cache.us.example.com:7600"
                guard !part.contains("@"), !name.isEmpty else {
                    throw invalidValueError("otherRegion", advice)
                }
                _ = try endpoint(address, of: "otherRegion", advice: advice)
                addresses[name, default: []].append(address)
            }
            if addresses.isEmpty {
                return [:]
            }
            guard let localRegion = text("region") else {
                throw Self.configurationError(
                    "\(displayName("otherRegion")) needs \(displayName("region")), the name that other regions use for this one"
                )
            }
            if addresses[localRegion] != nil {
                throw invalidValueError("otherRegion", "\(localRegion) is this region itself (\(displayName("region"))); leave it out")
            }
            return addresses.mapValues { .peers($0) }
        }
    }
}
