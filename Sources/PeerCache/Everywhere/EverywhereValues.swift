internal import PeerCacheEngine

/// The registry of a peer's ``Everywhere`` values. It forwards timer ticks and incoming requests to those values.
final class EverywhereValues: Plugin {
    /// The arguments with which the application has registered a value.
    struct Settings: Equatable {
        let type: ObjectIdentifier
        let refreshEvery: Duration
        let codecName: String
    }

    private struct State {
        var all: [EverywhereValue] = []
        var byName: [String: (value: EverywhereValue, settings: Settings)] = [:]

    }

    private static let countMax = 1024
    private let state = Lock(State())
    private let ignoredSettingsLog = LogThrottle<String>()
    private let callers: RemoteCallers

    init(callers: RemoteCallers) {
        self.callers = callers
    }

    var all: [EverywhereValue] { state.withLock { $0.all } }

    /// Returns the value with this name and type, creating it if necessary. An invalid value is returned but not registered.
    func value(named name: String, with settings: Settings, make: (PeerCacheError?) -> EverywhereValue) -> EverywhereValue {
        state.withLock { state in
            if let known = state.byName[name] {
                if known.settings.type == settings.type {
                    return known.value
                }
                return make(
                    PeerCacheError(.incompatibleCache, "The value \"\(name)\" is already registered with another type. Use another name.")
                )
            }
            guard state.all.count < EverywhereValues.countMax else {
                return make(
                    PeerCacheError(.invalidConfiguration, "The limit of \(EverywhereValues.countMax) everywhere values has been reached.")
                )
            }
            let value = make(nil)
            guard value.failure == nil else { return value }
            state.byName[name] = (value, settings)
            state.all.append(value)
            return value
        }
    }

    /// Warns once per name if a value is already registered with other settings.
    func warnIfIgnored(_ settings: Settings, of name: String, to logger: Logger) {
        let registered = state.withLock { $0.byName[name]?.settings }
        guard let registered, registered != settings else { return }
        guard ignoredSettingsLog.admits(name) else { return }
        logger.warning(
            "Everywhere value is already registered with other settings, which stay in effect; give each value its own name",
            metadata: [LogKey.cache.rawValue: "\(name)"]
        )
    }

    func handle(_ event: PluginEvent) {
        switch event {
        case .tick:
            for value in all {
                value.step()
            }
        case .clockMovedBack:
            for value in all {
                value.reset()
            }
        case .stopped:
            for value in all {
                value.wakeWaiters()
            }
        default:
            break
        }
    }

    func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .compareEverywhere(let stamp, let placement) = message.request else { return false }
        let name = String(decoding: message.cache, as: UTF8.self)
        if let value = state.withLock({ $0.byName[name]?.value }) {
            value.handleComparison(stamp, under: placement, type: message.fingerprint, message.reply, callers)
        } else {
            message.reply.send(.noLoader())
        }
        return true
    }
}
