/// Builds the results page and its charts from the raw results.
struct ResultsPage {
    /// One of a question's rows, with PeerCache's result and those of the other systems.
    struct Answer {
        let row: Question.Row
        let own: ComparisonResult.Record
        let others: [ComparisonResult.Record]
    }

    let results: [ComparisonResult]

    /// Returns the rows that have been measured. A system that was not installed is left out.
    func answers(to rows: [Question.Row]) -> [Answer] {
        rows.compactMap { row in
            var records = results.first { $0.heading.comparison == row.comparison }?.records.filter { $0.metric == row.metric } ?? []
            if row.statistic == .maximum {
                records = records.map(\.maximum)
            }
            let others = row.others.compactMap { name in
                records.first { $0.peer == name } ?? records.first { $0.peer?.hasPrefix(name) == true }
            }
            return (others.first ?? records.first).map { Answer(row: row, own: $0, others: others) }
        }
    }

    /// Describes the machine and the commit. If comparisons were rerun individually, each commit gets its own line.
    /// - Parameter comparisons: The comparisons to describe, or nil for all of them.
    func origin(of comparisons: Set<String>? = nil) -> String {
        var runs: [(commit: String, date: Substring, machine: Machine, names: [String])] = []
        for result in results where comparisons?.contains(result.heading.comparison) ?? true {
            guard let machine = result.machine else { continue }
            if let same = runs.firstIndex(where: { $0.commit == result.heading.commit }) {
                runs[same].machine.peers.merge(machine.peers) { $1 }
                runs[same].names.append(result.heading.comparison)
            } else {
                runs.append((result.heading.commit, result.heading.date.prefix(10), machine, [result.heading.comparison]))
            }
        }
        return runs.map { run in
            let scope = runs.count == 1 ? "" : " (\(run.names.joined(separator: ", ")))"
            return "Commit \(run.commit)\(scope), \(run.date): \(run.machine.description).\n"
        }.joined(separator: "\n")
    }

    var markdown: String {
        let introduction = """
            # Results

            `Benchmarks/run` generates this page. Most results are medians of several rounds. In each round, PeerCache's result is \
            divided by the other system's. The last column shows the median and the range of those ratios, so it can differ from the \
            ratio of the two medians. Rounds in which the other system measured zero have no ratio. \
            [README.md](README.md) describes the method, and [results.json](results.json) has all \
            measurements and the commands that produced them.


            """
        return introduction + origin() + Question.all.map(section).joined()
    }

    private func section(_ question: Question) -> String {
        let answers = answers(to: question.rows)
        if answers.isEmpty {
            return ""
        }
        let image = question.chart.map { "![Bar charts of the main rows of the table below](Charts/\($0).svg)\n\n" } ?? ""
        return "\n## \(question.title)\n\n\(question.method)\n\n" + image + Self.table(of: answers)
    }

    static func table(of answers: [Answer]) -> String {
        var rows = [["measurement", "PeerCache", "compared with", "its result", "ratio"]]
        for answer in answers {
            let own = [answer.row.label, Self.quantity(answer.own.value, answer.own.unit)]
            if answer.others.isEmpty {
                rows.append(own + ["", "", ""])
            }
            for (index, other) in answer.others.enumerated() {
                let spread = Report.spread(other.ratioMin, other.ratioMax)
                let ratio = (other.ratio.map(Report.text) ?? "") + (spread.isEmpty ? "" : " (\(spread))")
                rows.append((index == 0 ? own : ["", ""]) + [other.peer ?? "", Self.quantity(other.peerValue ?? 0, other.unit), ratio])
            }
        }
        return Report.markdown(rows)
    }

    /// The SVG text of each chart, with the name of its file.
    var charts: [(name: String, svg: String)] {
        Question.all.compactMap { question in
            let panels = answers(to: question.rows).filter(\.row.isCharted).map { answer in
                let unit = answer.own.unit
                let bars = [("PeerCache", answer.own.value)] + answer.others.map { ($0.peer ?? "", $0.peerValue ?? 0) }
                return BarChart.Panel(
                    title: answer.row.label,
                    isHigherBetter: unit.hasSuffix("/s"),
                    bars: bars.map { BarChart.Bar(name: $0, value: $1, text: Self.quantity($1, unit)) }
                )
            }
            guard let name = question.chart, !panels.isEmpty else { return nil }
            return ("\(name).svg", BarChart(title: question.title, panels: panels).svg)
        }
    }

    /// Formats a number with its unit, and abbreviates high rates.
    static func quantity(_ value: Double, _ unit: String) -> String {
        switch unit {
        case "1/s" where value >= 1e6:
            "\(Report.text(value / 1e6)) M/s"
        case "1/s" where value >= 1e3:
            "\(Report.text(value / 1e3)) k/s"
        case "1/s":
            "\(Report.text(value))/s"
        // Do not round small values to zero, because one load in 100,000 must not look like no loads at all.
        default:
            "\(value == 0 ? "0" : value < 0.01 ? "\(value)" : Report.text(value)) \(unit)"
        }
    }
}
