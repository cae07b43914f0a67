internal import PeerCacheEngine

/// The settings for a peer's components, derived from a configuration that has passed validation.
struct ValidatedConfiguration {
    var hashKey: HashKey
    var transport: TransportConfiguration
    var storeBytes: Int

    var valueBytesMax: Int
    var replica: ReplicaConfiguration
    var voters: VoterConfiguration
}
