import ArgumentParser
import Foundation

/// The parsed output of one benchmark, together with a heading that says how it was run.
struct ComparisonResult {
    struct Heading: Decodable {
        var comparison: String
        var question: String
        var command: String
        var date: String
        var commit: String
        var seconds: Double
    }

    /// One result line, as printed by ``Report`` or ``GossipCommand``. A gossip result is compared with a target, not with another system.
    struct Record: Decodable {
        var metric: String
        var value: Double
        var unit: String
        var min: Double?
        var max: Double?
        var peer: String?
        var peerValue: Double?
        var peerMin: Double?
        var peerMax: Double?
        var ratio: Double?
        var ratioMin: Double?
        var ratioMax: Double?
        var bar: Double?

        /// The highest value of each system. They may come from different rounds, so there is no ratio.
        var maximum: Record { Record(metric: metric, value: max ?? value, unit: unit, peer: peer, peerValue: peerMax ?? peerValue) }
    }

    private struct MachineLine: Decodable {
        var machine: Machine
    }

    var heading: Heading
    /// The original lines, including the heading.
    var lines: [String]
    private(set) var machine: Machine?
    private(set) var records: [Record] = []

    /// Parses JSON lines and returns the comparisons in input order.
    static func read(_ text: String, from source: String) throws -> [ComparisonResult] {
        var all: [ComparisonResult] = []
        let decoder = JSONDecoder()
        for (number, line) in text.split(whereSeparator: \.isNewline).enumerated() {
            let data = Data(line.utf8)
            if let heading = try? decoder.decode(Heading.self, from: data) {
                all.append(ComparisonResult(heading: heading, lines: [String(line)]))
                continue
            }
            guard !all.isEmpty else {
                throw ValidationError("\(source): the first line is not a comparison heading")
            }
            all[all.count - 1].lines.append(String(line))
            if let machine = try? decoder.decode(MachineLine.self, from: data) {
                all[all.count - 1].machine = machine.machine
            } else if let measurement = try? decoder.decode(Record.self, from: data) {
                all[all.count - 1].records.append(measurement)
            } else {
                throw ValidationError("\(source), line \(number + 1): expected a heading, a machine description or a result")
            }
        }
        return all
    }

    /// A Markdown section with a table of the results.
    var markdown: String {
        var text = "## \(heading.comparison)\n\n\(heading.question)\n\n"
        text += "`\(heading.command)`, \(heading.date), commit \(heading.commit), \(Int(heading.seconds.rounded())) s.\n"
        if let machine {
            text += "\(machine.description).\n"
        }
        return text + "\n" + Report.markdown(rows)
    }

    private var rows: [[String]] {
        [["metric", "median", "min–max", "unit", "other", "median", "min–max", "ratio", "min–max", "target"]]
            + records.map { measurement in
                [
                    measurement.metric, Report.text(measurement.value), Report.spread(measurement.min, measurement.max), measurement.unit,
                    measurement.peer ?? "",
                    measurement.peerValue.map(Report.text) ?? "", Report.spread(measurement.peerMin, measurement.peerMax),
                    measurement.ratio.map(Report.text) ?? "", Report.spread(measurement.ratioMin, measurement.ratioMax),
                    measurement.bar.map(Report.text) ?? "",
                ]
            }
    }
}
