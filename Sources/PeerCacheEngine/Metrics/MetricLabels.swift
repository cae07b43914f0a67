/// Labels that many samples share, with their text made once.
package final class MetricLabels: Sendable {
    package let pairs: [(String, String)]
    /// `name="value",…`, as Prometheus' text format has it.
    package let text: String

    package init(_ pairs: [(String, String)]) {
        self.pairs = pairs
        text = pairs.map { "\($0)=\"\(Self.escaped($1))\"" }.joined(separator: ",")
    }

    package func adding(_ name: String, _ value: String) -> MetricLabels { MetricLabels(pairs + [(name, value)]) }

    /// Backslash, quotation mark and line feed are the characters that the text format escapes.
    package static func escaped(_ value: String) -> String {
        guard value.utf8.contains(where: { $0 == 0x5C || $0 == 0x22 || $0 == 0x0A }) else { return value }
        var text = ""
        for scalar in value.unicodeScalars {
            switch scalar {
            case "\\": text += "\\\\"
            case "\"": text += "\\\""
            case "\n": text += "\\n"
            default: text.unicodeScalars.append(scalar)
            }
        }
        return text
    }
}
