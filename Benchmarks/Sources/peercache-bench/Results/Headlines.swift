import ArgumentParser
import Foundation

/// Writes the headline results into the project's README.
enum Headlines {
    private static let begin = "<!-- Benchmarks/run writes what follows -->\n"
    private static let end = "<!-- to here -->"

    private static let rival = [ShopSystem.redisLocal.title]
    private static let bothRivals = rival + [ShopSystem.redis.title]
    private static let throughputRow = Question.Row("Requests per second", "service.full.throughput", in: "logged-in", against: bothRivals)
    private static let rows = [
        throughputRow,
        Question.Row("1 ms network: median latency", "service.paced.p50", in: "logged-in-latency", against: rival),
        Question.Row("1 ms network: p99 latency", "service.paced.p99", in: "logged-in-latency", against: rival),
    ]

    /// Replaces the text between the two marker comments of a page. Does nothing if the logged-in shop has not been measured.
    static func write(_ results: ResultsPage, into path: String) throws {
        guard let throughput = results.answers(to: [throughputRow]).first else { return }
        let url = URL(filePath: path)
        let page = try String(contentsOf: url, encoding: .utf8)
        guard let start = page.range(of: begin), let stop = page.range(of: end, range: start.upperBound..<page.endIndex) else {
            throw ValidationError("\(path) must contain the line \(begin)followed later by the line \(end)")
        }
        let others = throughput.others.map { ", \($0.peer ?? "") \(Report.text($0.peerValue ?? 0))" }
        let summary = "Requests per second: PeerCache \(Report.text(throughput.own.value))" + others.joined()
        let chart = "![\(summary)](Benchmarks/Charts/logged-in.svg)\n"
        let table = ResultsPage.table(of: results.answers(to: rows))
        let origin = results.origin(of: Set(rows.map(\.comparison)))
        let text = "\n\(chart)\n\(table)\n\(origin)\n"
        try page.replacingCharacters(in: start.upperBound..<stop.lowerBound, with: text).write(to: url, atomically: true, encoding: .utf8)
    }
}
