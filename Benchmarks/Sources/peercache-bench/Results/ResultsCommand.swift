import ArgumentParser
import Foundation

/// Writes the results that `Benchmarks/run` has collected to the JSON file, the Markdown file and the README.
struct ResultsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "report",
        abstract: "Reads benchmark results as JSON lines from standard input, writes Markdown tables, and prints the new ones.",
        discussion: """
            Each comparison starts with the line {"comparison": NAME, "question": TEXT, "command": TEXT, "date": TEXT, "commit": TEXT, \
            "seconds": NUMBER}, followed by the output of its command. The results file has the same format. Comparisons in the input \
            replace those with the same name in the file, and the rest are kept. With no input, the pages are regenerated from the file.
            """)

    @Option(help: "Results file in JSON lines format. It is created if it is missing.") var results: String
    @Option(help: "Markdown file to write.") var markdown: String
    @Option(help: "Page whose headline table is regenerated between its two marker comments.") var readme: String?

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
        let page = (try? String(contentsOfFile: markdown, encoding: .utf8)) ?? ""
        let preserved = page.range(of: Self.preservedHeading).map { "\n" + String(page[$0.lowerBound...]) } ?? ""
        let text = Self.introduction + all.map(\.markdown).joined(separator: "\n") + preserved
        try text.write(toFile: markdown, atomically: true, encoding: .utf8)
        if let readme { try Headlines.write(all, into: readme) }
        print(new.map(\.markdown).joined(separator: "\n"))
    }

    /// The section that starts with this heading is not generated, so it is preserved.
    private static let preservedHeading = "## Individual measurements"

    private static let introduction = """
        # Results

        `Benchmarks/run` generates this page, except for the last section. [README.md](README.md) explains how to read the tables. \
        [results.json](results.json) has the same results as JSON lines.


        """
}

extension String {
    fileprivate func write(toFile path: String, atomically: Bool, encoding: Encoding) throws {
        try write(to: URL(filePath: path), atomically: atomically, encoding: encoding)
    }
}
