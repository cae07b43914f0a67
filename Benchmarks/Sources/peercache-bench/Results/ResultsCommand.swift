import ArgumentParser
import Foundation

/// Writes the results that `Benchmarks/run` has collected to the JSON file, the results page and the README.
struct ResultsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "report",
        abstract: "Reads benchmark results as JSON lines from standard input, writes the results page, and prints the new results.",
        discussion: """
            Each comparison starts with the line {"comparison": NAME, "question": TEXT, "command": TEXT, "date": TEXT, "commit": TEXT, \
            "seconds": NUMBER}, followed by the output of its command. The results file has the same format. Comparisons in the input \
            replace those with the same name in the file, and the rest are kept. With no input, the pages are regenerated from the file.
            """
    )

    @Option(help: "Results file in JSON lines format. It is created if it is missing.") var results: String
    @Option(help: "Markdown file to write. Its charts go into the folder Charts beside it.") var markdown: String
    @Option(help: "Page whose headline result is regenerated between its two marker comments.") var readme: String?

    func run() throws {
        let input = String(decoding: try FileHandle.standardInput.readToEnd() ?? Data(), as: UTF8.self)
        let new = try ComparisonResult.read(input, from: "standard input")
        let old = (try? String(contentsOfFile: results, encoding: .utf8)) ?? ""
        var all = try ComparisonResult.read(old, from: results)
        for comparison in new {
            if let position = all.firstIndex(where: { $0.heading.comparison == comparison.heading.comparison }) {
                all[position] = comparison
            } else {
                all.append(comparison)
            }
        }
        let lines = all.flatMap(\.lines).joined(separator: "\n") + "\n"
        try lines.write(toFile: results, atomically: true, encoding: .utf8)
        let page = ResultsPage(results: all)
        let charts = URL(filePath: markdown).deletingLastPathComponent().appending(path: "Charts")
        try page.markdown.write(toFile: markdown, atomically: true, encoding: .utf8)
        try FileManager.default.createDirectory(at: charts, withIntermediateDirectories: true)
        for (name, svg) in page.charts {
            try svg.write(to: charts.appending(path: name), atomically: true, encoding: .utf8)
        }
        if let readme {
            try Headlines.write(page, into: readme)
        }
        print(new.map(\.markdown).joined(separator: "\n"))
        for question in Question.all {
            let found = page.answers(to: question.rows).map(\.row.label)
            for row in question.rows where !found.contains(row.label) {
                Report.progress("No result for \(row.metric) in \(row.comparison)")
            }
        }
    }
}

extension String {
    fileprivate func write(toFile path: String, atomically: Bool, encoding: Encoding) throws {
        try write(to: URL(filePath: path), atomically: atomically, encoding: encoding)
    }
}
