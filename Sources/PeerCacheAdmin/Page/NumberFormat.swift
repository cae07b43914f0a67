/// Formats numbers for the admin pages, with at most three digits followed by a unit.
enum NumberFormat {
    static func count(_ value: Double) -> String {
        scaled(value, 1000, ["", "k", "M", "G", "T"])
    }

    static func count(_ value: Int) -> String {
        count(Double(value))
    }

    static func bytes(_ value: Int) -> String {
        scaled(Double(value), 1024, [" B", " KiB", " MiB", " GiB", " TiB"])
    }

    static func perSecond(_ count: UInt64, _ seconds: Double) -> String {
        self.count(Double(count) / max(1, seconds)) + "/s"
    }

    /// Formats a duration, or returns a dash if nothing was measured.
    static func duration(nanoseconds: Double?) -> String {
        guard let nanoseconds else {
            return "–"
        }
        if nanoseconds < 999_500 {
            return digits(nanoseconds / 1000) + " µs"
        }
        if nanoseconds < 999_500_000 {
            return digits(nanoseconds / 1_000_000) + " ms"
        }
        return digits(nanoseconds / 1_000_000_000) + " s"
    }

    /// Formats `part` as a percentage of `whole`. Values close to 0 % or 100 % are never rounded to exactly 0 % or 100 %.
    static func percent(_ part: Double, of whole: Double) -> String {
        guard whole > 0, part >= 0 else {
            return "–"
        }
        let percentage = min(100 * part / whole, 1_000_000)
        if percentage > 99.9, percentage < 100 {
            return ">99.9 %"
        }
        if percentage > 0, percentage < 0.1 {
            return "<0.1 %"
        }
        let isRounded = percentage >= 99.95 || percentage < 0.05 || percentage >= 10 && percentage < 90
        return (isRounded ? "\(Int(percentage.rounded()))" : fixed(percentage, 1)) + " %"
    }

    static func span(seconds: Int) -> String {
        switch seconds {
        case ..<120:
            "\(max(0, seconds)) s"
        case ..<7200:
            "\(seconds / 60) min"
        case ..<172_800:
            "\(seconds / 3600) h"
        default:
            "\(seconds / 86_400) d"
        }
    }

    private static func scaled(_ value: Double, _ step: Double, _ units: [String]) -> String {
        var value = max(0, value)
        var unit = 0
        while value >= 999.5, unit + 1 < units.count {
            value = value / step
            unit = unit + 1
        }
        return (unit == 0 && value == value.rounded() ? "\(Int(value))" : digits(value)) + units[unit]
    }

    private static func digits(_ value: Double) -> String {
        fixed(value, value < 9.95 ? (value < 0.095 ? 2 : 1) : 0)
    }

    private static func fixed(_ value: Double, _ places: Int) -> String {
        let steps = [1, 10, 100][places]
        // Numbers reported by other peers are arbitrary and may not fit in an `Int`.
        guard let parts = Int(exactly: (value * Double(steps)).rounded(.toNearestOrEven)) else {
            return "\(value)"
        }
        let fraction = String(steps + parts % steps).dropFirst()
        return fraction.isEmpty || fraction == "0" ? "\(parts / steps)" : "\(parts / steps).\(fraction)"
    }
}
