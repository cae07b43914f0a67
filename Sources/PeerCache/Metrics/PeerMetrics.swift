internal import CoreMetrics
internal import PeerCacheAdmin
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

/// What the peer measures beside its counters. What is published of it, and under which names, is in ``Metric/all``.
final class PeerMetrics: Sendable {
    let labels: MetricLabels
    private let factory: (any MetricsFactory)?
    /// Nil: nobody wants to hear of metrics but through the page.
    let reporter: MetricsReporter?
    /// Calls to other peers, until their answer or their end.
    let calls = StripedHistograms<CallKind>(.calls)
    /// How long the event loops let what is new wait.
    let loops = LoopProbe()
    let hotKeys = HotKeys()
    let recent = RecentFigures()
    let redisPorts = RedisPortMonitor()
    let lostOwners = LostOwners()
    /// Titles of advice that was logged.
    let advised = Lock<Set<String>>([])
    let collector = ClusterCollector()
    let server = Lock<AdminServer?>(nil)

    init(_ configuration: CachePeerConfiguration) {
        let factory = configuration.metricsFactory ?? MetricsSystem.factory, region = configuration.identity.region
        self.factory = factory is NOOPMetricsHandler ? nil : factory
        reporter = self.factory.map(MetricsReporter.init)
        labels = MetricLabels([("cluster", configuration.cluster)] + (region.isEmpty ? [] : [("region", region)]))
    }

    /// Every ten seconds.
    func note(_ core: LocalPeer) {
        recent.note(core)
        redisPorts.sample()
        hotKeys.age()
    }

    /// A call to another peer has ended.
    func called(_ connection: PeerConnection, _ kind: RequestKind, since began: Int64) {
        let duration = ClusterClock.monotonicNanoseconds &- began
        calls.record(CallKind(kind), nanoseconds: duration)
        connection.traffic.called(nanoseconds: duration)
    }

    func cache(_ name: String) -> CacheMetrics {
        let labels = labels.adding("cache", name)
        reporter?.announce(labels)
        return CacheMetrics(labels: labels, factory: factory)
    }
}

/// What one cache measures beside its counters.
final class CacheMetrics: Sendable {
    enum Operation: Int, CaseIterable, Sendable { case get, getMany, set, remove }
    enum Single: Int, CaseIterable, Sendable { case all }

    /// Loader calls.
    struct Loads: Sendable {
        let durations = StripedHistograms<Single>(.loads)
        let timer: Timer?

        func recordNanoseconds(_ duration: Int64) {
            durations.record(.all, nanoseconds: duration)
            timer?.recordNanoseconds(duration)
        }
    }

    let labels: MetricLabels
    /// What the last failed loader call threw.
    let loadError = Lock<(any Error)?>(nil)
    /// Operations of this process; not those that a near copy answered: to look at a clock takes a good part of their time.
    let operations = StripedHistograms<Operation>(.calls)
    let loadDuration: Loads

    init(labels: MetricLabels, factory: (any MetricsFactory)?) {
        self.labels = labels
        loadDuration = Loads(
            timer: factory.map { Timer(label: Metric.prefix + Metric.loadDuration, dimensions: labels.pairs, factory: $0) })
    }
}

/// What calls to other peers are for.
enum CallKind: Int, CaseIterable, Sendable {
    case read, write, copy, move, vote

    init(_ kind: RequestKind) {
        self =
            switch kind {
            case .get, .getMany, .inspect, .look, .keys, .status: .read
            case .set, .setMany, .fill, .remove, .removeOlder, .change, .readClock, .clearCache, .removeTags, .introduce, .outdate: .write
            case .validate: .read
            case .lock, .unlock: .write
            case .apply, .everywhere: .copy
            case .claim, .pull, .compare, .outdateBuckets, .owe, .renewLease, .noteReads: .move
            case .seal, .read, .store: .vote
            }
    }
}

/// The cases of ``PeerEvent`` that are counted.
enum EventName: Int, CaseIterable, Sendable {
    case joined, suspected, refuted, updated, leaving, left, dead, placementChanged, returned, addressUnreachable, addressConflict, isolated
    case foreignPeer, clockSkew, duplicateIdentity

    /// Nil: a summary for slow readers, not something that happened.
    init?(_ event: PeerEvent) {
        switch event {
        case .joined: self = .joined
        case .suspected: self = .suspected
        case .refuted: self = .refuted
        case .updated: self = .updated
        case .leaving: self = .leaving
        case .left: self = .left
        case .dead: self = .dead
        case .placementChanged: self = .placementChanged
        case .returned: self = .returned
        case .addressUnreachable: self = .addressUnreachable
        case .addressConflict: self = .addressConflict
        case .isolated: self = .isolated
        case .foreignPeer: self = .foreignPeer
        case .clockSkew: self = .clockSkew
        case .duplicateIdentity: self = .duplicateIdentity
        case .snapshot: return nil
        }
    }
}
