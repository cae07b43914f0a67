import ArgumentParser
import Foundation

/// Selects the headline results and writes them into the project's README.
enum Headlines {
    private struct Row {
        var text: String
        var metric: String
        /// The system that the result is compared with, or nil if there is no comparison.
        var other: String?
        /// Whether the row shows the time per operation, computed from a single caller's throughput. The latencies that redis-benchmark
        /// reports are less precise, because they come in steps of 8 µs.
        var showsTimePerOperation = false
    }

    /// The README has room for only a few rows. The results page has the rest.
    private static let rows = [
        Row(text: "Local read (`peek`) of a plain struct, 10,000 keys", metric: "near.peek.plain.10000.threads1", other: "Caffeine"),
        Row(text: "Remote read, one caller", metric: "rpc.get.1.global.throughput", other: "redis GET", showsTimePerOperation: true),
        Row(text: "Remote reads, 50 callers, two owners vs. one Redis", metric: "rpc.get.50.global.throughput", other: "redis GET"),
        Row(text: "Values reloaded during a rolling deploy of five instances", metric: "deploy.rolling.loads"),
    ]
    private static let begin = "<!-- Benchmarks/run writes what follows -->\n", end = "<!-- to here -->"

    /// Replaces the text between the two marker comments of a page.
    static func write(_ all: [ComparisonResult], into path: String) throws {
        let url = URL(filePath: path)
        let page = try String(contentsOf: url, encoding: .utf8)
        guard let start = page.range(of: begin), let stop = page.range(of: end, range: start.upperBound..<page.endIndex) else {
            throw ValidationError("\(path) must contain the line \(begin)followed later by the line \(end)")
        }
        let text = "\n" + machines(all) + "\n" + table(all) + "\n"
        try page.replacingCharacters(in: start.upperBound..<stop.lowerBound, with: text).write(to: url, atomically: true, encoding: .utf8)
    }

    /// Describes the machine and the versions of the other systems in the table. Benchmarks can be rerun individually, so the results may
    /// come from several commits. Each commit gets its own line.
    private static func machines(_ all: [ComparisonResult]) -> String {
        var lines: [(commit: String, machine: Machine)] = []
        for result in all where rows.contains(where: { $0.metric.hasPrefix(result.heading.comparison + ".") }) {
            guard var machine = result.machine else { continue }
            machine.peers = machine.peers.filter { peer in rows.contains { $0.other?.hasPrefix(peer.key) == true } }
            let commit = "commit \(result.heading.commit), \(result.heading.date.prefix(10))"
            if let same = lines.firstIndex(where: { $0.commit == commit }) {
                lines[same].machine.peers.merge(machine.peers) { $1 }
            } else {
                lines.append((commit, machine))
            }
        }
        return lines.map { "\($0.machine.description); \($0.commit).\n" }.joined()
    }

    private static func table(_ all: [ComparisonResult]) -> String {
        var shown = [["operation", "PeerCache", "compared with", "baseline", "ratio of medians"]]
        let measurements = all.flatMap(\.records)
        for row in rows {
            guard let measurement = measurements.first(where: { $0.metric == row.metric && (row.other == nil || $0.peer == row.other) })
            else {
                continue
            }
            let own = DisplayValue(measurement.value, measurement.unit, row)
            var cells = [row.text, own.text, "", "", ""]
            if let other = row.other, let peerValue = measurement.peerValue, peerValue > 0 {
                let baseline = DisplayValue(peerValue, measurement.unit, row)
                cells[2...] = [other, baseline.text, "\(Report.text(own.value / baseline.value)) times as \(own.isRate ? "many" : "long")"]
            }
            shown.append(cells)
        }
        return Report.markdown(shown)
    }

    /// A number as the table displays it. `value` is rounded like `text`, so that the displayed ratios agree with the displayed numbers.
    private struct DisplayValue {
        let text: String
        let value: Double
        let isRate: Bool

        init(_ measured: Double, _ measuredUnit: String, _ row: Row) {
            let (number, unit) = row.showsTimePerOperation ? (1e6 / measured, "µs") : (measured, measuredUnit)
            isRate = unit == "1/s"
            let (scale, scaledUnit) =
                switch unit {
                case "1/s" where number >= 1e6: (1e6, "M/s")
                case "1/s" where number >= 1e3: (1e3, "k/s")
                case "1/s": (1.0, "/s")
                default: (1.0, unit)
                }
            // Do not round small values to zero, because a rate of one load in 100,000 must not look like no loads at all.
            let rounded = number == 0 ? "0" : number < 0.01 ? "\(number)" : Report.text(number / scale)
            text = "\(rounded) \(scaledUnit)"
            value = (Double(rounded) ?? number / scale) * scale
        }
    }
}
