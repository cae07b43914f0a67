internal import PeerCacheEngine

/// Remembers the settings with which each limiter or channel was first created, and warns once per name if a later call differs.
///
/// Only calls within one peer are compared, because settings differ between peers during a deploy.
final class FirstSettings: Sendable {
    private final class Entry: Sendable {
        let settings: String
        let hasWarned = Atomic(false)

        init(_ settings: String) {
            self.settings = settings
        }
    }

    private let entries = NamedStates<Entry>()
    private let warning: String

    init(warning: String) {
        self.warning = warning
    }

    /// Compares a description of all settings with the first description for this name.
    func check(_ settings: String, name: String, logger: Logger) {
        let first = entries.state(named: name) { Entry(settings) }
        guard settings != first.settings else { return }
        let hasWarned = first.hasWarned.exchange(true, ordering: .relaxed)
        guard !hasWarned else { return }
        logger.warning(
            "\(warning)",
            metadata: [LogKey.name.rawValue: "\(name)", LogKey.reason.rawValue: "first \(first.settings); then \(settings)"]
        )
    }
}
