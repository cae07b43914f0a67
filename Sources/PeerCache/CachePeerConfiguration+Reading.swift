#if Configuration
public import Configuration

extension CachePeerConfiguration {
    /// Settings of the program, by swift-configuration: from environment variables, files, or what else its providers read.
    ///
    /// The keys are those of `peercache-node`, below `peercache`: its option `--secret-file` is the key `peercache.secretFile`, which
    /// environment variables have as `PEERCACHE_SECRET_FILE`. What is missing or empty has its default.
    ///
    /// - `bind`, `advertise`, `admin`: `HOST:PORT`. `peers`: these with commas between, or a list. `dns`: `NAME:PORT`, or the name of an SRV record.
    /// - `secret`, `adminToken`: 16 bytes or more without white space. A line break at the end does not count. `secretFile` and
    ///   `adminTokenFile` name files that contain them, and take precedence.
    /// - `tlsCertificate`, `tlsKey`, `tlsRoots`: paths. `tlsNames`: names with commas between, or a list.
    /// - `memory`, `valueMax`: amounts with a unit, such as `128MB`.
    /// - `role`: `peer`, or `proxy` for ``Role/observer``. `minimumPeers`: 1...65,535.
    /// - `cluster` (default: peercache), `name`, `zone`, `region`: texts. `otherRegion`: `NAME=HOST:PORT`, with commas between. `tier`: the URL of a Redis.
    ///
    /// - Throws: ``PeerCacheError/Code/invalidConfiguration`` if a setting cannot be read. The message names the setting, what it holds,
    ///   and what to use.
    public init(reading config: ConfigReader) throws(PeerCacheError) { try self.init(Settings(config)) }

    package init(_ settings: Settings) throws(PeerCacheError) {
        self.init(cluster: settings.text("cluster") ?? "peercache")
        role = try settings.role
        discovery = try settings.discovery
        if let address = try settings.endpoint("bind"), role == .peer { bind = address }
        advertise = try settings.endpoint("advertise")
        let secret = try settings.secret("secret")
        if let certificates = try settings.certificates {
            security = certificates
            // It still decides which peer has which key, so that nobody can choose keys that are all at one.
            hashKey = secret.map { Array($0.utf8) }
        } else {
            security = secret.map { .sharedSecret($0) }
        }
        if let bytes = try settings.bytes("memory") { memory = .bytes(bytes) }
        if let bytes = try settings.bytes("valueMax") { limits.valueBytesMax = bytes }
        (names.memory, names.valueBytesMax) = (settings.spelled("memory"), settings.spelled("valueMax"))
        tier = settings.text("tier", isSecret: true).map { .redis($0) }
        if let address = try settings.endpoint("admin") {
            admin = .init(port: address.port, host: address.host, token: try settings.secret("adminToken"))
        }
        identity.zone = settings.text("zone") ?? ""
        identity.name = settings.text("name") ?? ""
        identity.region = settings.text("region") ?? ""
        otherRegions = try settings.otherRegions
        minimumPeers = try settings.number("minimumPeers", 1...65_535)
    }
}

extension Settings {
    fileprivate var role: CachePeerConfiguration.Role {
        get throws(PeerCacheError) {
            switch text("role") {
            case nil, "peer": return .peer
            case "proxy": return .observer
            default: throw wrong("role", "write peer or proxy")
            }
        }
    }

    fileprivate var discovery: CachePeerConfiguration.Discovery {
        get throws(PeerCacheError) {
            switch (text("peers"), text("dns")) {
            case (nil, nil): return .none
            case (_?, nil):
                let addresses = list("peers").filter { !$0.isEmpty }
                guard !addresses.isEmpty, addresses.allSatisfy({ Self.endpoint($0, ports: 1...65_535) != nil }) else {
                    throw wrong("peers", "write HOST:PORT,HOST:PORT …; it may name this node, too")
                }
                return .peers(addresses)
            case (nil, let name?):
                // An SRV record has the ports.
                if name.hasPrefix("_") { return .dns(service: name) }
                guard let address = Self.endpoint(name, ports: 1...65_535) else {
                    throw wrong(
                        "dns", "write NAME:PORT, a name with the addresses of all peers, or the name of an SRV record, which begins with _")
                }
                return .dns(address.host, port: address.port)
            case (_?, _?): throw Self.problem("both \(spelled("peers")) and \(spelled("dns")) say where the peers are; leave one out")
            }
        }
    }

    /// Nil: no setting asks for TLS.
    fileprivate var certificates: CachePeerConfiguration.Security? {
        get throws(PeerCacheError) {
            let names = ["tlsCertificate", "tlsKey", "tlsRoots", "tlsNames"], given = names.compactMap { text($0) }
            guard !given.isEmpty else { return nil }
            if let missing = names.first(where: { text($0) == nil }) {
                throw Self.problem("\(spelled(missing)) is missing: TLS needs all four of " + names.map(spelled).joined(separator: ", "))
            }
            return .mutualTLS(certificate: given[0], key: given[1], roots: given[2], names: list("tlsNames"))
        }
    }

    /// Regions with one or more addresses each: `us=a:7600,b:7600,ap=c:7600`.
    fileprivate var otherRegions: [String: CachePeerConfiguration.Discovery] {
        get throws(PeerCacheError) {
            var addresses: [String: [String]] = [:], name = ""
            for part in list("otherRegion") {
                let pair = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(Self.trimmed)
                if pair.count == 2 { name = pair[0] }
                guard !name.isEmpty else {
                    throw wrong("otherRegion", "no name is before \"\(pair.last ?? "")\"; write us=cache.us.example.com:7600, for example")
                }
                guard let address = pair.last, Self.endpoint(address, ports: 1...65_535) != nil else {
                    throw wrong("otherRegion", "\"\(pair.last ?? "")\" is no HOST:PORT, as cache.us.example.com:7600 is")
                }
                addresses[name, default: []].append(address)
            }
            if addresses.isEmpty { return [:] }
            guard let own = text("region") else {
                throw Self.problem("\(spelled("otherRegion")) needs \(spelled("region")), the name by which the others know this region")
            }
            if addresses[own] != nil { throw wrong("otherRegion", "\(own) is this region itself (\(spelled("region"))); leave it out") }
            return addresses.mapValues { .peers($0) }
        }
    }
}
#endif
