/// A diagnosis of the cluster's health and its remedy. Findings appear at the top of the overview page.
package struct Finding: Sendable, Hashable {
    /// The severity. `advice` is not urgent, `moving` resolves by itself, and `wrong` needs an operator.
    enum Level: Int, Comparable, Sendable {
        case good
        case advice
        case moving
        case wrong

        static func < (left: Level, right: Level) -> Bool {
            left.rawValue < right.rawValue
        }
    }

    var level: Level
    package var title: String
    package var detail: String
    /// The remedy, or a note that no action is needed. It is empty if the cluster is healthy.
    package var remedy: String
    /// The kind of advice, which users can silence. This is nil if the finding is not advice.
    package var advice: AdviceKind?

    static func good(_ title: String, _ detail: String) -> Finding {
        Finding(level: .good, title: title, detail: detail, remedy: "")
    }

    static func moving(_ title: String, _ detail: String, remedy: String = "Nothing to do.") -> Finding {
        Finding(level: .moving, title: title, detail: detail, remedy: remedy)
    }

    static func wrong(_ title: String, _ detail: String, remedy: String) -> Finding {
        Finding(level: .wrong, title: title, detail: detail, remedy: remedy)
    }

    static func advice(_ advice: AdviceKind, _ title: String, _ detail: String, remedy: String) -> Finding {
        Finding(level: .advice, title: title, detail: detail, remedy: remedy, advice: advice)
    }
}
