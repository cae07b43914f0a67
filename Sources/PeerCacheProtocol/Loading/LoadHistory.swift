package import PeerCacheCore

/// Remembers how the loads of one cache have gone on each instance.
///
/// The ``LoadCoalescer`` of a key's owner sees every load of that key begin and end. It uses this history to decide when an instance stops
/// waiting for another, and to name an instance whose loads fail or crawl.
package struct LoadHistory: Sendable {
    package enum Ending: Sendable {
        case succeeded
        case failed
        /// The load timed out, or another instance was faster.
        case unfinished
    }

    package enum Problem: String, Sendable {
        case failing
        case slow
    }

    /// An instance whose loads go badly while those of another succeed.
    package struct Outlier: Equatable, Sendable {
        package let site: LoadSite
        package let problem: Problem
    }

    /// Consecutive loads that have failed or were slow.
    private struct Streak {
        let start: Instant
        var problem: Problem
        var count = 0
    }

    private struct Record {
        var usualDuration: Duration?
        /// The budget for second loads. Each first load earns one unit.
        var credit = LoadHistory.initialCredit
        var lastSecondLoadAt = Instant.zero
        var streak: Streak?
        var lastEndAt: Instant?

        func isRecent(at now: Instant) -> Bool {
            guard let lastEndAt else { return false }
            return now - lastEndAt < LoadHistory.outlierLifetime
        }
    }

    /// A load counts as stuck once it has taken ``stuckFactor`` times as long as usual, but never before this time.
    package static let stuckAfterMin = Duration.milliseconds(400)
    private static let stuckFactor = 4
    /// Each load moves the usual duration by this fraction of the difference.
    private static let smoothingDivisor = 4

    private static let secondLoadCost = 10
    private static let initialCredit = 2 * secondLoadCost
    private static let creditMax = 3 * secondLoadCost
    /// The reward exceeds the cost, so the number of second loads doubles with each round for as long as they help.
    private static let secondLoadReward = 2 * secondLoadCost

    /// This long after its last second load, an instance needs only one fast load to afford another. With little traffic, it could
    /// otherwise stay without a budget for hours.
    private static let budgetRecoveryTime = Duration.seconds(10)

    private static let outlierStreakMin = 5
    /// How long after its last load an instance is compared with the others. It may have left the cluster since.
    private static let outlierLifetime = Duration.seconds(60)
    /// Instances come and go, so the one that has been idle the longest is forgotten beyond this number.
    private static let sitesMax = 256

    private var records = SortedMap<LoadSite, Record>()

    package init() {}

    var sites: [LoadSite] { records.keys }

    /// An instance without a successful load is assumed to be as fast as the fastest one.
    private func usualDuration(on site: LoadSite) -> Duration? {
        records[site]?.usualDuration ?? records.values.compactMap(\.usualDuration).min()
    }

    private static func stuckAfter(usually duration: Duration) -> Duration {
        max(stuckAfterMin, duration * stuckFactor)
    }

    /// Lets the usual duration rise only gradually. A load that reads another cache can itself be delayed by a stuck instance, and a few
    /// such loads must not lengthen the next wait.
    private static func sampleMax(usually duration: TimeSpan) -> TimeSpan {
        max(TimeSpan(stuckAfterMin) / stuckFactor, duration + duration / 2)
    }

    /// Returns how long an instance waits for another's load. That is at most half of the timeout, if its own load then still fits.
    func waitLimit(of site: LoadSite, timeout: Duration) -> Duration {
        guard let usual = usualDuration(on: site) else { return timeout / 2 }
        return usual < timeout / 2 ? min(Self.stuckAfter(usually: usual), timeout / 2) : timeout
    }

    // MARK: The budget for second loads

    mutating func recordFirstLoad(on site: LoadSite) {
        addCredit(1, to: site)
    }

    func canAffordSecondLoad(on site: LoadSite) -> Bool {
        let credit = records[site]?.credit ?? Self.initialCredit
        return credit >= Self.secondLoadCost
    }

    mutating func beginSecondLoad(on site: LoadSite, now: Instant) {
        update(site) { record in
            record.credit -= Self.secondLoadCost
            record.lastSecondLoadAt = now
        }
    }

    /// Rewards a second load that was not stuck itself, and so has shown that the data source is not slow for everyone.
    mutating func endSecondLoad(on site: LoadSite, after duration: Duration) {
        guard let usual = usualDuration(on: site), duration < Self.stuckAfter(usually: usual) else { return }
        addCredit(Self.secondLoadReward, to: site)
    }

    private mutating func addCredit(_ amount: Int, to site: LoadSite) {
        update(site) { $0.credit = min(Self.creditMax, $0.credit + amount) }
    }

    // MARK: Results

    package mutating func record(_ ending: Ending, on site: LoadSite, after duration: Duration, now: Instant) {
        let isSlow = isSlow(duration, now: now)
        guard ending != .unfinished || isSlow else { return }
        update(site) { record in
            record.lastEndAt = now
            if ending == .succeeded {
                // Dividing a `Duration` is slow, because it has 128 bits.
                let usual = TimeSpan(record.usualDuration ?? duration)
                let sample = min(TimeSpan(duration), Self.sampleMax(usually: usual))
                let smoothed = usual + (sample - usual) / Self.smoothingDivisor
                record.usualDuration = smoothed.duration
            }
            guard ending == .failed || isSlow else {
                record.streak = nil
                if now - record.lastSecondLoadAt >= Self.budgetRecoveryTime {
                    record.credit = max(record.credit, Self.secondLoadCost)
                }
                return
            }
            let problem: Problem = ending == .failed ? .failing : .slow
            var streak = record.streak ?? Streak(start: now, problem: problem)
            streak.problem = problem
            streak.count += 1
            record.streak = streak
        }
    }

    private func isSlow(_ duration: Duration, now: Instant) -> Bool {
        guard duration >= Self.stuckAfterMin else { return false }
        let recent = records.values.filter { $0.isRecent(at: now) }
        guard let usual = recent.compactMap(\.usualDuration).min() else { return false }
        return duration >= Self.stuckAfter(usually: usual)
    }

    /// Whether the instance's last load has failed or was slow.
    package func isTroubled(_ site: LoadSite) -> Bool {
        records[site]?.streak != nil
    }

    package func outliers(now: Instant) -> [Outlier] {
        let untroubled = records.values.filter { $0.streak == nil && $0.isRecent(at: now) }
        guard let lastSuccessAt = untroubled.compactMap(\.lastEndAt).max() else { return [] }
        return records.compactMap { site, record in
            guard let streak = record.streak, streak.count >= Self.outlierStreakMin, lastSuccessAt > streak.start else { return nil }
            guard record.isRecent(at: now) else { return nil }
            return Outlier(site: site, problem: streak.problem)
        }
    }

    private mutating func update(_ site: LoadSite, _ change: (inout Record) -> Void) {
        if records.count >= Self.sitesMax, !records.contains(site) {
            let idlest = records.min { ($0.1.lastEndAt ?? .zero) < ($1.1.lastEndAt ?? .zero) }
            records.removeAll { site, _ in site == idlest?.0 }
        }
        records.change(site, default: Record(), change)
    }
}
