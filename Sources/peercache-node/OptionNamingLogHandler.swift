#if Node
import Logging

/// Applies ``OptionNames`` to the messages that the library logs.
struct OptionNamingLogHandler: LogHandler {
    var base: any LogHandler

    var logLevel: Logger.Level {
        get { base.logLevel }
        set { base.logLevel = newValue }
    }

    var metadata: Logger.Metadata {
        get { base.metadata }
        set { base.metadata = newValue }
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { base[metadataKey: key] }
        set { base[metadataKey: key] = newValue }
    }

    func log(event: LogEvent) {
        var event = event
        if event.message.description.contains("`") {
            event.message = "\(OptionNames.replacingProperties(in: event.message.description))"
        }
        base.log(event: event)
    }
}
#endif
