import ArgumentParser
import Foundation

/// Writes the headline results into the project's README.
enum Headlines {
    private static let begin = "<!-- Benchmarks/run writes what follows -->\n"
    private static let end = "<!-- to here -->"

    /// Replaces the text between the two marker comments of a page. Does nothing if the service has not been measured.
    static func write(_ results: ResultsPage, into path: String) throws {
        guard let throughput = results.answers(to: .service).first else { return }
        let url = URL(filePath: path)
        let page = try String(contentsOf: url, encoding: .utf8)
        guard let start = page.range(of: begin), let stop = page.range(of: end, range: start.upperBound..<page.endIndex) else {
            throw ValidationError("\(path) must contain the line \(begin)followed later by the line \(end)")
        }
        let others = throughput.others.map { ", \($0.peer ?? "") \(Report.text($0.peerValue ?? 0))" }
        let summary = "Requests per second: PeerCache \(Report.text(throughput.own.value))" + others.joined()
        let text = "\n![\(summary)](Benchmarks/Charts/service.svg)\n\n" + results.origin(of: ["service"]) + "\n"
        try page.replacingCharacters(in: start.upperBound..<stop.lowerBound, with: text).write(to: url, atomically: true, encoding: .utf8)
    }
}
