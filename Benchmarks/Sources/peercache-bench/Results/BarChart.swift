/// Draws a grid of small bar charts as SVG. Each panel has its own scale, which starts at zero.
struct BarChart {
    struct Bar {
        var name: String
        var value: Double
        var text: String
    }

    struct Panel {
        var title: String
        var isHigherBetter: Bool
        /// The first bar is highlighted.
        var bars: [Bar]
    }

    private static let columns = 3
    private static let panelWidth = 330
    private static let nameWidth = 138
    private static let barWidthMax = 120
    private static let barHeight = 22
    private static let headingHeight = 44
    private static let margin = 14

    var title: String
    var panels: [Panel]

    var svg: String {
        var body = ""
        var top = Self.margin
        for start in stride(from: 0, to: panels.count, by: Self.columns) {
            let row = panels[start...].prefix(Self.columns)
            for (column, panel) in row.enumerated() {
                body += draw(panel, left: Self.margin + column * Self.panelWidth, top: top)
            }
            top += Self.headingHeight + (row.map(\.bars.count).max() ?? 0) * Self.barHeight + Self.margin
        }
        let width = 2 * Self.margin + Self.columns * Self.panelWidth
        // The background is opaque, so that the chart is also legible on a dark page.
        return """
            <svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 \(width) \(top)" font-family="Helvetica, Arial, sans-serif" font-size="12">
            <title>\(Self.escaped(title))</title>
            <rect width="\(width)" height="\(top)" rx="6" fill="#fff"/>
            \(body)</svg>

            """
    }

    private func draw(_ panel: Panel, left: Int, top: Int) -> String {
        func text(_ text: String, x: Int, y: Int, _ attributes: String = "") -> String {
            "<text x=\"\(x)\" y=\"\(y)\"\(attributes)>\(Self.escaped(text))</text>\n"
        }
        var svg = text(panel.title, x: left, y: top + 14, " font-weight=\"bold\"")
        svg += text(panel.isHigherBetter ? "higher is better" : "lower is better", x: left, y: top + 30, " fill=\"#666\"")
        let highest = panel.bars.map(\.value).max() ?? 0
        let barLeft = left + Self.nameWidth
        for (index, bar) in panel.bars.enumerated() {
            let y = top + Self.headingHeight + index * Self.barHeight - 4
            let width = highest > 0 ? Int((bar.value / highest * Double(Self.barWidthMax)).rounded()) : 0
            svg += text(bar.name, x: left, y: y + 13)
            svg += "<rect x=\"\(barLeft)\" y=\"\(y)\" width=\"\(width)\" height=\"17\" fill=\"\(index == 0 ? "#0f8a68" : "#a5adb8")\"/>\n"
            svg += text(bar.text, x: barLeft + width + 6, y: y + 13)
        }
        return svg
    }

    private static func escaped(_ text: String) -> String {
        text.replacing("&", with: "&amp;").replacing("<", with: "&lt;")
    }
}
