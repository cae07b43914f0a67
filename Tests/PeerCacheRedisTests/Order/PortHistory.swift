/// What the clients of several Redis ports have sent and received, with a check that a single server could have produced it.
///
/// The writes come from one writer, and each stores the next version number under its keys. The number of the last write therefore
/// describes the whole state, and the check only has to find a version for each command that never decreases. It must not decrease along a
/// connection, nor from a command that was answered to one that was sent afterwards.
struct PortHistory: Sendable {
    enum Effect: Sendable, Equatable {
        case write(version: Int, keys: [String])
        /// The version that was read for each key. Zero means that the key was missing.
        case read([String: Int])
    }

    struct Command: Sendable, Equatable {
        let connection: Int
        /// The times are positions in one sequence of events, so no two are equal.
        let sentAt: Int
        let answeredAt: Int
        let effect: Effect
    }

    enum Violation: Equatable {
        /// A read returned a version that was never written to the key.
        case unknownValue(Command, key: String)
        /// A read returned a key's old value, although this version had taken effect.
        case staleRead(Command, key: String, version: Int)
        /// A write was visible before it was sent, or before an earlier command of its connection.
        case earlyWrite(Command)
    }

    var commands: [Command] = []

    /// Gives each command the lowest version that its predecessors allow, and returns the first command for which that is too high.
    func firstViolation() -> Violation? {
        let versionsByKey = writtenVersions()
        var unanswered: [(answeredAt: Int, version: Int)] = []
        var answeredVersion = 0
        var connectionVersions: [Int: Int] = [:]

        for command in commands.sorted(by: { $0.sentAt < $1.sentAt }) {
            for earlier in unanswered where earlier.answeredAt < command.sentAt {
                answeredVersion = max(answeredVersion, earlier.version)
            }
            unanswered.removeAll { $0.answeredAt < command.sentAt }

            var version = max(answeredVersion, connectionVersions[command.connection] ?? 0)
            switch command.effect {
            case .write(let written, _):
                guard version < written else { return .earlyWrite(command) }
                version = written
            case .read(let values):
                version = max(version, values.values.max() ?? 0)
                for (key, value) in values.sorted(by: <) {
                    let versions = versionsByKey[key] ?? []
                    guard value == 0 || versions.contains(value) else { return .unknownValue(command, key: key) }
                    if let missed = versions.first(where: { $0 > value && $0 <= version }) {
                        return .staleRead(command, key: key, version: missed)
                    }
                }
            }
            connectionVersions[command.connection] = version
            unanswered.append((command.answeredAt, version))
        }
        return nil
    }

    private func writtenVersions() -> [String: [Int]] {
        var versions: [String: [Int]] = [:]
        for case .write(let version, let keys) in commands.map(\.effect) {
            for key in keys {
                versions[key, default: []].append(version)
            }
        }
        return versions
    }
}
