internal import CoreMetrics
internal import PeerCacheAdmin
internal import PeerCacheRegions
internal import PeerCacheEngine

extension CachePeer: RegionObserver {}

extension CachePeerConfiguration {
    /// The maximum number of remote regions to which a peer reports its writes.
    static let otherRegionsMax = PeerStatus.regionsMax

    func validateRegions() throws(PeerCacheError) {
        if otherRegions.isEmpty {
            return
        }
        guard !identity.region.isEmpty else {
            let text = " is empty, but otherRegions is set; use the name that the other regions use for this one"
            throw PeerCacheError(.invalidConfiguration, SettingProblem(property: "identity.region", text: text))
        }

        func invalidRegions(_ text: String, onCommandLine commandLineText: String? = nil) -> PeerCacheError {
            PeerCacheError(.invalidConfiguration, SettingProblem(property: "otherRegions", text: text, commandLineText: commandLineText))
        }
        guard otherRegions.count <= Self.otherRegionsMax else {
            throw invalidRegions(" has \(otherRegions.count) regions; use at most \(Self.otherRegionsMax)")
        }
        for (name, discovery) in otherRegions.sorted(by: { $0.key < $1.key }) {
            guard 1...64 ~= name.utf8.count else {
                throw invalidRegions(" has the name \"\(name)\"; use 1...64 bytes of UTF-8")
            }
            guard name != identity.region else {
                throw invalidRegions(
                    " has \"\(name)\", which is this region itself (identity.region); leave it out",
                    onCommandLine: " has \"\(name)\", which is this region itself (--region); leave it out"
                )
            }
            if case .none = discovery.kind {
                throw invalidRegions(" has .none for \"\(name)\"; specify how to discover that region's peers")
            }
            _ = try observer(of: name, discovery).validated(me: .random())
        }
    }

    /// Returns the configuration of the observer through which this peer connects to another region.
    func observer(of region: String, _ discovery: Discovery) -> CachePeerConfiguration {
        var configuration = self
        configuration.role = .observer
        configuration.discovery = discovery
        configuration.foreignRegions = Set(otherRegions.keys).union([identity.region]).subtracting([region])
        configuration.otherRegions = [:]
        configuration.memory = .bytes(Self.memoryBytesMin)
        configuration.tier = nil
        configuration.admin = nil
        configuration.minimumPeers = nil
        configuration.metricsFactory = NOOPMetricsHandler.instance
        configuration.logger[metadataKey: LogKey.region.rawValue] = "\(region)"
        return configuration
    }
}
