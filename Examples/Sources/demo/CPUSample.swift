import Foundation

/// A reading of Linux's CPU counters, in clock ticks. Two readings tell how busy other programs have kept the machine during a check.
///
/// The load average would not do, because it includes the demo itself and the build that has just ended.
struct CPUSample {
    /// The machine is busy if other programs use at least this fraction of its CPU time.
    static let busyShare = 0.25

    /// The columns of `/proc/stat` from `user` to `steal`, and among them `idle` and `iowait`.
    private static let machineColumns = 1...8
    private static let idleColumns = 4...5
    /// The columns of `/proc/PID/stat` after the name that count the time of the process and of its children that have exited.
    private static let processColumns = 11...14

    private let total: Int
    private let usedByOthers: Int

    /// Returns nil if the counters are not available, as on macOS.
    init?(shops: [ShopProcess]) {
        guard let machine = try? String(contentsOfFile: "/proc/stat", encoding: .utf8) else { return nil }
        guard let total = Self.sum(Self.machineColumns, of: machine), let idle = Self.sum(Self.idleColumns, of: machine) else { return nil }

        var own = 0
        for processID in [getpid()] + shops.compactMap(\.processID) {
            guard let ticks = Self.ticks(of: processID) else { return nil }
            own += ticks
        }
        self.total = total
        usedByOthers = total - idle - own
    }

    /// Returns the fraction of the machine's CPU time that went to other programs than the demo and its shops.
    func otherProgramsShare(since earlier: CPUSample) -> Double {
        Double(max(0, usedByOthers - earlier.usedByOthers)) / Double(max(1, total - earlier.total))
    }

    private static func ticks(of processID: pid_t) -> Int? {
        let status = try? String(contentsOfFile: "/proc/\(processID)/stat", encoding: .utf8)
        guard let afterName = status?.split(separator: ")").last else { return nil }
        return sum(processColumns, of: String(afterName))
    }

    private static func sum(_ columns: ClosedRange<Int>, of text: String) -> Int? {
        let words = text.prefix { !$0.isNewline }.split(separator: " ")
        guard words.count > columns.upperBound else { return nil }
        return words[columns].compactMap { Int($0) }.reduce(0, +)
    }
}
