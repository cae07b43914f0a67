import PeerCache
import PeerCacheCore

/// A value that every instance keeps. After `reload()` returns, only an instance that is cut off may read an older version.
final class EverywhereValue: Workload {
    private static let key = 0
    /// The clocks that order two loads count whole milliseconds.
    private static let clockResolution = Duration.milliseconds(2)

    private let clockSkewMax: Duration
    private let recorder: Recorder
    private let settings: VersionLedger
    private let loads = Lock<[(instance: InstanceNumber, start: SimulatedTime)]>([])

    init(clockSkewMax: Duration, _ recorder: Recorder) {
        self.clockSkewMax = clockSkewMax
        self.recorder = recorder
        settings = VersionLedger(recorder)
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let value = peer.everywhere("settings", initially: 0, refreshEvery: .seconds(10)) {
            self.loads.withLock { $0.append((instance.number, self.recorder.now)) }
            return try await self.settings.query(Self.key)
        }
        var client = Client { await self.makeCall(value, on: instance) }
        client.readAll = { await self.read(value, on: instance) }
        return client
    }

    private func makeCall(_ value: Everywhere<Int>, on instance: Instance) async {
        if recorder.oneIn(20) {
            await settings.change(Self.key, .init("settings.reload", .load), on: instance) { _ in try await value.reload() }
        } else {
            await read(value, on: instance)
        }
    }

    private func read(_ value: Everywhere<Int>, on instance: Instance) async {
        let isLoaded = value.age != nil
        if isLoaded {
            await settings.read(Self.key, .init("settings.value", .read), on: instance) { value.value }
        }
    }

    func violations(in history: History) -> [String] {
        var freshness = Freshness(.victimsOnly)
        // Instances compare their values with the leader's every five seconds.
        freshness.recoveryTime = .seconds(6)
        freshness.mayBeOvertaken = { reload in self.hasCompetingLoad(reload) }
        return settings.violations(of: freshness, in: history)
    }

    /// Of two loads that start at nearly the same time on different instances, either can win.
    private func hasCompetingLoad(_ reload: Call) -> Bool {
        loads.withLock { loads in
            loads.contains { load in
                let isClose = load.start <= reload.start && reload.start <= load.start + clockSkewMax + Self.clockResolution
                return isClose && load.instance != reload.instance
            }
        }
    }
}
