/// The plug-ins of a peer, in the order in which they are called.
package final class Plugins: Sendable {
    private let plugins = Lock<[any Plugin]>([])

    package var all: [any Plugin] { plugins.withLock { $0 } }

    package func add(_ plugin: (any Plugin)?) {
        if let plugin {
            plugins.withLock { $0.append(plugin) }
        }
    }

    /// Returns the plug-in of this type, and adds it if there is none. A plug-in that is added to a running peer receives events and
    /// requests from then on, but its `start()` and `run()` are not called.
    package func first<Feature: Plugin>(orAdd make: () -> Feature) -> Feature {
        plugins.withLock { plugins in
            for case let existing as Feature in plugins {
                return existing
            }
            let added = make()
            plugins.append(added)
            return added
        }
    }

    package func send(_ event: PluginEvent) {
        for plugin in all {
            plugin.handle(event)
        }
    }
}
