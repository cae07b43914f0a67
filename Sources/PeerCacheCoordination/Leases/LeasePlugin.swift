internal import PeerCache
internal import PeerCacheEngine

/// The plug-in for claims and singletons. It reports their metrics, and gives singletons time to release their leases when the peer stops.
final class LeasePlugin: Plugin, MetricSource {
    enum ClaimOutcome: Int, CaseIterable, Sendable {
        case granted
        case refused
        case failed
    }

    enum SingletonEvent: Int, CaseIterable, Sendable {
        case started
        case leaseLost
        case failed
    }

    let claims = StripedCounters<ClaimOutcome>()
    let singletons = NamedStates<SingletonStatus>()
    /// Signals that a singleton has released its lease.
    let releases = ChangeSignal()

    func handle(_ event: PluginEvent) {
        guard case .tick = event else { return }
        for singleton in singletons.all {
            singleton.tick()
        }
    }

    func drain(until _: MonotonicTime) async {
        await releases.wait(until: ClusterClock.monotonicNow + Self.drainTimeout) {
            singletons.all.allSatisfy { $0.held.load(ordering: .relaxed) == 0 }
        }
    }

    var metrics: [PluginMetric] {
        func counter(_ name: String, _ help: String, _ event: SingletonEvent) -> PluginMetric {
            singletons.metric(name, help, label: "singleton") { $0.events.value(event) }
        }
        return [
            PluginMetric(
                "claims_total",
                "Claims made by this process, by result",
                label: "result",
                samples: ClaimOutcome.allCases.map { ("\($0)", claims.value($0)) }
            ),
            singletons.metric("singleton_running", "1 if this process runs the singleton's work", label: "singleton") {
                UInt64(clamping: $0.held.load(ordering: .relaxed))
            },
            counter("singleton_starts_total", "Times that this process started the work", .started),
            counter("singleton_leases_lost_total", "Times that this process cancelled the work because it lost the lease", .leaseLost),
            counter("singleton_failures_total", "Times that the work threw or returned without being cancelled", .failed),
        ]
    }
}
