internal import PeerCacheEngine

/// The registry of a peer's ``Everywhere`` values. It forwards timer ticks and incoming requests to those values.
final class EverywhereValues: Plugin {
    /// The arguments with which the application has registered a value.
    struct Settings: Equatable {
        let type: ObjectIdentifier
        let refreshEvery: Duration
        let codecName: String
        let sharesObjects: Bool
        /// Closures cannot be compared, so the file and line of the registration identify the loader.
        let callSite: String
    }

    private struct State {
        var all: [EverywhereValue] = []
        var byName: [String: (value: EverywhereValue, settings: Settings)] = [:]

    }

    private static let countMax = 1024
    private let state = Lock(State())
    private let callers: RemoteCallers

    init(callers: RemoteCallers) {
        self.callers = callers
    }

    var all: [EverywhereValue] { state.withLock { $0.all } }

    /// Returns the value with this name and these settings, creating it if necessary. An invalid value is returned but not registered.
    func value(named name: String, with settings: Settings, make: (PeerCacheError?) -> EverywhereValue) -> EverywhereValue {
        state.withLock { state in
            if let known = state.byName[name] {
                if known.settings == settings {
                    return known.value
                }
                let difference = known.settings.type == settings.type ? "another loader or other settings" : "another type"
                let message =
                    "The value \"\(name)\" is already registered with \(difference), at \(known.settings.callSite). Use another name."
                return make(PeerCacheError(.incompatibleCache, message))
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
