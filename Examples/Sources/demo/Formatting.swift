import Foundation

/// Formats a number with a fixed number of decimal places.
func decimal(_ value: Double, _ decimals: Int) -> String {
    String(format: "%.\(decimals)f", value)
}

extension Duration {
    /// This duration as a number of milliseconds.
    var milliseconds: Double { self / .milliseconds(1) }
}
