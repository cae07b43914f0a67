internal import PeerCacheEngine

/// Remembers the settings with which each limiter or channel was first created, and warns once per name if a later call differs.
///
/// Only calls within one peer are compared, because settings differ between peers during a deploy.
final class FirstSettings: Sendable {
    /// The first settings of each name.
    private let settingsByName = NamedStates<String>()
    private let warningLog = LogThrottle<String>()
    private let warning: String

    init(warning: String) {
        self.warning = warning
    }

    /// Compares a description of all settings with the first description for this name.
    func check(_ settings: String, name: String, logger: Logger) {
        let first = settingsByName.state(named: name) { settings }
        guard settings != first else { return }
        guard warningLog.admits(name) else { return }
        logger.warning(
            "\(warning)",
            metadata: [LogKey.name.rawValue: "\(name)", LogKey.reason.rawValue: "first \(first); then \(settings)"]
        )
    }
}
