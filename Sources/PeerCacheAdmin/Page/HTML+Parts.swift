extension HTML {
    /// Isolates a user-supplied name so that its text direction does not affect the surrounding text.
    static func name(_ text: String) -> HTML {
        "<bdi>\(text)</bdi>"
    }

    /// Renders a bar for a fraction in 0...1. If `warnsIfFull` is true, a full bar is drawn in the warning colour.
    static func bar(_ fraction: Double, warnsIfFull: Bool = true) -> HTML {
        let width = width(fraction)
        return """
            <svg class="bar" viewBox="0 0 100 1" preserveAspectRatio="none" aria-hidden="true"><rect class="\(warnsIfFull && fraction > 0.995 ? "full" : "fill")" \
            width="\(width)" height="1"/></svg>
            """
    }

    /// Renders a stacked bar that splits a cache's reads into near-cache hits, local hits, remote hits and misses.
    static func readSourcesBar(_ cache: CacheTotals) -> HTML {
        let total = max(cache.readCount, .leastNonzeroMagnitude)
        var start = 0.0
        let parts = [("near", cache.near), ("own", cache.own), ("peer-hit", cache.peer), ("miss", cache.misses)].map {
            kind,
            count -> HTML in
            defer { start += count / total }
            return "<rect class=\"\(kind)\" x=\"\(width(start))\" width=\"\(width(count / total))\" height=\"1\"/>"
        }
        return "<svg class=\"bar\" viewBox=\"0 0 100 1\" preserveAspectRatio=\"none\" aria-hidden=\"true\">\(parts)</svg>"
    }

    static func legendEntry(_ kind: String, _ text: String) -> HTML {
        "<span><svg viewBox=\"0 0 1 1\" aria-hidden=\"true\"><rect class=\"\(kind)\" width=\"1\" height=\"1\"/></svg>\(text)</span>"
    }

    /// Renders a time series, oldest value first, as an area chart that ranges from 0 to the highest value.
    static func trend(_ values: [UInt64]) -> HTML {
        guard values.count > 1, let maxValue = values.max(), maxValue > 0 else { return .none }
        let points = values.enumerated().map { index, value in
            "\(width(Double(index) / Double(values.count - 1))),\(width(1 - 0.94 * Double(value) / Double(maxValue)))"
        }
        let line = points.joined(separator: " L")
        return """
            <svg class="trend" viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label="Recent trend">\
            <path class="area" d="M0,100 L\(line) L100,100 Z"/><path class="stroke" d="M\(line)"/></svg>
            """
    }

    static func finding(_ finding: Finding) -> HTML {
        let icon: HTML =
            switch finding.level {
            case .good:
                "<path d=\"M5 11.5l4 4 8-9\"/>"
            case .advice:
                "<path d=\"M11 10v6M11 5.5v.5\"/><circle cx=\"11\" cy=\"11\" r=\"9\"/>"
            case .moving:
                "<path d=\"M11 5v6.5l4 2.5\"/><circle cx=\"11\" cy=\"11\" r=\"9\"/>"
            case .wrong:
                "<path d=\"M11 6v6M11 15.5v.5\"/><circle cx=\"11\" cy=\"11\" r=\"9\"/>"
            }
        return """
            <div class="finding \("\(finding.level)")"><svg viewBox="0 0 22 22" fill="none" stroke="currentColor" stroke-width="2" \
            stroke-linecap="round" stroke-linejoin="round" aria-hidden="true">\(icon)</svg><div><b>\(finding.title)</b>\
            <p>\(prose(finding.detail)) <strong>\(prose(finding.remedy))</strong></p></div></div>
            """
    }

    /// Renders text, and formats the parts between backticks as code.
    private static func prose(_ text: String) -> [HTML] {
        text.split(separator: "`", omittingEmptySubsequences: false).enumerated()
            .map { $0.offset.isMultiple(of: 2) ? "\(String($0.element))" : "<code>\(String($0.element))</code>" }
    }

    private static func width(_ fraction: Double) -> String {
        "\((min(1, max(0, fraction)) * 1000).rounded() / 10)"
    }
}
