import Foundation

/// Detects whether other processes interfered with a measurement, and repeats the measurement if they did.
struct InterferenceMonitor {
    /// A measurement is accepted if other processes used at most this many cores while it ran.
    static let otherCoresMax = 0.1

    /// The number of cores that other processes used during each accepted measurement.
    private(set) var others: [Double] = []

    /// Repeats `body` until an attempt runs without interference from other processes. If no attempt does, returns the result of the
    /// attempt with the least interference.
    /// - Parameter process: Another process that is being measured. Its CPU use does not count as interference.
    mutating func measure<Result>(
        process: Int32? = nil,
        attempts: Int = 4,
        _ body: () async throws -> Result
    ) async rethrows -> Result {
        var best: (result: Result, others: Double)?
        for _ in 0..<attempts {
            let before = CPUTime(process)
            let result = try await body()
            let others = before.others(until: CPUTime(process))
            if others < best?.others ?? .infinity || best == nil {
                best = (result, others)
            }
            if others <= Self.otherCoresMax {
                break
            }
        }
        guard let best else {
            return try await body()
        }
        others.append(best.others)
        return best.result
    }

    /// Adds the interference to the measurements, so that it is printed along with the results.
    func report(into measurements: inout Measurements) {
        for share in others {
            measurements.add("machine.others", share, "cores")
        }
    }
}

/// A snapshot of the CPU time of the whole machine and of the measured processes, in clock ticks.
private struct CPUTime {
    private var all = 0
    private var own = 0
    private let moment = DispatchTime.now().uptimeNanoseconds

    init(_ process: Int32?) {
        // The columns are user, nice, system, idle, iowait, irq, softirq, steal, guest and guest_nice. Guest time is included in user.
        let line = Self.text("/proc/stat").prefix { $0 != "\n" }
        let times = line.split(separator: " ").dropFirst().prefix(8).map { Int($0) ?? 0 }
        for (index, time) in times.enumerated() where index != 3 && index != 4 {
            all += time
        }
        own = Self.cpuTicks("self")
        if let process {
            own += Self.cpuTicks("\(process)")
        }
    }

    /// Returns the average number of cores that other processes used between this snapshot and `end`.
    func others(until end: CPUTime) -> Double {
        let seconds = Double(max(1, end.moment - moment)) / 1e9
        return max(0, Double((end.all - all) - (end.own - own)) / Double(sysconf(Int32(_SC_CLK_TCK))) / seconds)
    }

    private static func cpuTicks(_ process: String) -> Int {
        // Skip past the parenthesized process name, which may contain any character.
        let fields = text("/proc/\(process)/stat").split(separator: ")").last?.split(separator: " ") ?? []
        return fields.count > 12 ? (Int(fields[11]) ?? 0) + (Int(fields[12]) ?? 0) : 0
    }

    private static func text(_ path: String) -> String {
        (try? String(contentsOfFile: path, encoding: .utf8)) ?? ""
    }
}
