/// A set of labels that many metric samples share, so that it has to be formatted only once.
package final class MetricLabels: Sendable {
    package let pairs: [(String, String)]
    /// The labels in the Prometheus text format: `name="value",…`.
    package let text: String

    package init(_ pairs: [(String, String)]) {
        self.pairs = pairs
        text = pairs.map { name, value in "\(name)=\"\(Self.escaped(value))\"" }.joined(separator: ",")
    }

    package func adding(_ name: String, _ value: String) -> MetricLabels {
        MetricLabels(pairs + [(name, value)])
    }

    /// Escapes backslashes, double quotes and line feeds, as the Prometheus text format requires.
    package static func escaped(_ value: String) -> String {
        guard value.utf8.contains(where: needsEscaping) else { return value }
        var text = ""
        for scalar in value.unicodeScalars {
            switch scalar {
            case "\\":
                text += "\\\\"
            case "\"":
                text += "\\\""
            case "\n":
                text += "\\n"
            default:
                text.unicodeScalars.append(scalar)
            }
        }
        return text
    }

    private static func needsEscaping(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "\\") || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\n")
    }
}
