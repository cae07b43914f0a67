import ArgumentParser
import Foundation

/// Writes the results that `Benchmarks/run` has collected to the JSON file, the Markdown file and the README.
struct ResultsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "report",
        abstract: "Reads the JSON lines of comparisons from standard input; writes tables in Markdown, and prints those of the new ones.",
        discussion: """
            Each comparison begins with a line {"comparison": NAME, "question": TEXT, "command": TEXT, "date": TEXT, "commit": TEXT, \
            "seconds": NUMBER}, then come those that its command printed. The file of results holds the same lines; comparisons that are in \
            it already are replaced, others stay. Without input the pages are written anew from that file.
            """)

    @Option(help: "File of JSON lines; made if it is missing.") var results: String
    @Option(help: "File of Markdown to write.") var markdown: String
    @Option(help: "Page whose table of chosen figures is written anew, between its two marks.") var readme: String?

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
        let kept = page.range(of: Self.keptHeading).map { "\n" + String(page[$0.lowerBound...]) } ?? ""
        let text = Self.introduction + all.map(\.markdown).joined(separator: "\n") + kept
        try text.write(toFile: markdown, atomically: true, encoding: .utf8)
        if let readme { try Headlines.write(all, into: readme) }
        print(new.map(\.markdown).joined(separator: "\n"))
    }

    /// The section that starts with this heading is not generated, so it is preserved.
    private static let keptHeading = "## Measured by single commands"

    private static let introduction = """
        # Results

        Written by `Benchmarks/run`, but for the last section; [README.md](README.md) says how to read the tables. \
        [results.json](results.json) has the same as JSON lines.


        """
}

extension String {
    fileprivate func write(toFile path: String, atomically: Bool, encoding: Encoding) throws {
        try write(to: URL(filePath: path), atomically: atomically, encoding: encoding)
    }
}
